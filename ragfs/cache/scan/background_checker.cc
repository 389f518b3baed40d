#include "ragfs/cache/scan/background_checker.h"

#include <algorithm>
#include <exception>

namespace ragfs {
namespace {

constexpr int64_t kCheckTimeoutMs = 30'000;
constexpr int64_t kPauseAfterErrorMs = 1'000;
constexpr int64_t kMinAccessPeriodMs = 100;
constexpr size_t kAccessChecksPerPeriod = 8;
// In S3, a listing costs as much as twelve version checks.
constexpr int64_t kNsPerListingRequest = kNsPerSec;
constexpr int64_t kListingBurstRequests = 300;

}  // namespace

BackgroundChecker::BackgroundChecker(MountState& mount, CoherenceDomain& domain, KnownDirectories& directories,
                                     ReplyChecker& replies, const CachedMountConfig& config)
    : mount_(mount),
      domain_(domain),
      directories_(directories),
      replies_(replies),
      checks_access_(config.checks_access),
      access_period_ms_(std::max(config.revalidate_ms / 2, kMinAccessPeriodMs)) {}

// --- Queues ---

void BackgroundChecker::add_old_entry(PathView path, ObjectKind kind) {
  const MutexLock lock(mutex_);
  if (kind == ObjectKind::file) return add(files_, path);
  add(kind == ObjectKind::listing ? listings_ : known_directories_, path);
}

void BackgroundChecker::add_access_check(PathView path) {
  if (!checks_access_) return;
  const MutexLock lock(mutex_);
  if (access_.paths.empty()) access_.paused_until = Deadline::in_ms(access_period_ms_);
  add(access_, path);
}

void BackgroundChecker::add(Queue& queue, PathView path) {
  const bool is_scheduled = !queue.paths.empty() && task_.has_thread();
  queue.paths.add(path);
  if (!is_scheduled) (void)task_.wake_at(queue.paused_until);  // or the next call tries again
}

std::optional<Path> BackgroundChecker::take(Queue& queue) {
  const MutexLock lock(mutex_);
  if (task_.stopping() || !queue.paused_until.expired()) return std::nullopt;
  return queue.paths.take();
}

void BackgroundChecker::pause(Queue& queue, Deadline until) {
  const MutexLock lock(mutex_);
  if (until.at_monotonic_ns() > queue.paused_until.at_monotonic_ns()) queue.paused_until = until;
}

Deadline BackgroundChecker::run() {
  try {
    run_checks();
  } catch (const std::exception&) {
    return Deadline::in_ms(kPauseAfterErrorMs);  // out of memory; the path is added again at its next use
  }
  const MutexLock lock(mutex_);
  Deadline next = Deadline::never();
  for (const Queue* queue : {&files_, &listings_, &known_directories_, &access_}) {
    if (!queue->paths.empty()) next = Deadline::earlier(next, queue->paused_until);
  }
  return next;
}

void BackgroundChecker::run_checks() {
  if (const std::optional<Path> path = take(files_)) check_file(*path);
  if (const std::optional<Path> path = take(listings_)) check_listing(*path);
  if (const std::optional<Path> path = take(known_directories_)) check_directory(*path);
  if (const std::optional<Path> path = take(access_)) check_access(*path);
}

void BackgroundChecker::charge_listings(size_t requests) {
  if (!mount_.backend().traits().recursive_listing) return;
  listings_paid_at_ns_ = std::max(listings_paid_at_ns_, Clock::system().monotonic_ns());
  listings_paid_at_ns_ += static_cast<int64_t>(requests) * kNsPerListingRequest;
  const Deadline next = Deadline::at_ns(listings_paid_at_ns_ - kListingBurstRequests * kNsPerListingRequest);
  pause(listings_, next);
  pause(known_directories_, next);
}

// --- Checks ---

Context BackgroundChecker::check_context() const {
  return {.deadline = Deadline::in_ms(kCheckTimeoutMs), .bypass_cache = true, .cancelled = &task_.stopping()};
}

void BackgroundChecker::check_file(PathView path) {
  if (!mount_.serves(path)) return;
  const Context ctx = check_context();
  const CachePath target = mount_.cache_path(path);
  const auto find_old = [&] {
    std::optional<CacheHit> entry = domain_.reader().peek(target, ObjectKind::file, Reach::provider, ctx.deadline);
    if (entry && !entry->is_old()) entry.reset();
    return entry;
  };
  const std::optional<CacheHit> entry = find_old();
  if (!entry) return;
  const Result<bool> is_current = replies_.revalidate(ctx, target, *entry);
  if (!is_current) return pause(files_, Deadline::in_ms(kPauseAfterErrorMs));
  // An entry that was neither confirmed nor invalidated has no version, or a racy one. Only a new fill helps.
  if (!*is_current && find_old()) {
    domain_.tiers().erase_file(target, ctx.deadline);
    if (entry->has_content()) (void)domain_.fills().read_file(ctx, mount_, target);
  }
  mount_.counters().add(CacheCounter::background_check);
}

void BackgroundChecker::check_listing(PathView path) {
  if (!mount_.serves(path)) return;
  const Context ctx = check_context();
  const CachePath target = mount_.cache_path(path);
  const std::optional<CacheHit> entry =
      domain_.reader().peek(target, ObjectKind::listing, Reach::provider, ctx.deadline);
  if (!entry || !entry->is_old()) return;
  const Result<SharedListing> listing = replies_.read_dir(ctx, target);
  charge_listings(listing ? 1 + (*listing)->size() / kKeysPerPage : 1);
  if (!listing && !is_absence(listing.error().code)) return pause(listings_, Deadline::in_ms(kPauseAfterErrorMs));
  mount_.counters().add(CacheCounter::background_check);
}

void BackgroundChecker::check_directory(PathView path) {
  const Context ctx = check_context();
  const CachePath target = mount_.cache_path(path);
  if (!target.make_current(ctx.deadline) || directories_.age_of(path) != EntryAge::old) return;
  const Result<FileInfo> info = replies_.stat(ctx, target);
  charge_listings(1);
  if (!info && !is_absence(info.error().code)) return pause(known_directories_, Deadline::in_ms(kPauseAfterErrorMs));
  mount_.counters().add(CacheCounter::background_check);
}

void BackgroundChecker::check_access(PathView path) {
  // The backend reports no version for a file that it may only list.
  const Result<std::string> version = replies_.version(check_context(), mount_.cache_path(path));
  const bool is_denied = version ? version->empty() : version.error().code == ErrorCode::permission_denied;
  mount_.counters().add(CacheCounter::background_check);

  if (access_checks_left_ == 0) access_checks_left_ = kAccessChecksPerPeriod;
  if (is_denied) access_checks_left_ = kMaxQueuedPaths;  // a change of policy rarely concerns only one file
  const MutexLock lock(mutex_);
  access_checks_left_ = access_.paths.empty() ? 0 : access_checks_left_ - 1;
  if (access_checks_left_ == 0) access_.paused_until = Deadline::in_ms(access_period_ms_);
}

}  // namespace ragfs

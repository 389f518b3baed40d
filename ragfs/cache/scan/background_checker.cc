#include "ragfs/cache/scan/background_checker.h"

#include <algorithm>
#include <exception>

#include "ragfs/cache/format/listing_codec.h"

namespace ragfs {
namespace {

constexpr int64_t kCheckTimeoutMs = 30'000;
constexpr int64_t kPauseAfterErrorMs = 1'000;
constexpr int64_t kCheckTimeoutPerPageMs = 1'000;
constexpr int64_t kMaxBudgetPeriodMs = 60'000;
// A queue of checks can save up its unused budget of requests for at most this many periods (`budget_period_ms_`).
constexpr int64_t kBurstPeriods = 50;
constexpr int64_t kMaxCheckBackoffMs = 3'600'000;

// Returns how many files may be revalidated at once. The limit depends on the backend, because a database has only a
// few connections, and readers need them too.
size_t max_running_file_checks(const FileSystemTraits& traits) { return traits.costs.background_requests; }

int64_t pages_for_entries(size_t entries) { return static_cast<int64_t>(1 + entries / kKeysPerPage); }

}  // namespace

BackgroundChecker::BackgroundChecker(MountCacheState& mount, CacheCore& core, KnownDirectories& directories,
                                     ReplyChecker& replies, const MountCacheConfig& config)
    : mount_(mount),
      core_(core),
      directories_(directories),
      replies_(replies),
      budget_period_ms_(std::min(config.revalidate_ms, kMaxBudgetPeriodMs)),
      files_{.max_running = max_running_file_checks(mount.backend().traits()), .requests_per_period = 240} {}

// --- Queues ---

void BackgroundChecker::add(PathView path, ObjectKind kind) {
  const MutexLock lock(mutex_);
  if (kind == ObjectKind::file) return enqueue(files_, path);
  if (kind == ObjectKind::subtree) return enqueue(known_directories_, path);
  if (!is_postponed(path)) enqueue(listings_, path);
}

void BackgroundChecker::enqueue(CheckQueue& queue, PathView path) {
  if (!queue.running.empty() && queue.running.contains(Path(path))) return;
  const bool has_thread = timer_.has_thread() || workers_.threads() > 0;
  const bool is_scheduled = !queue.paths.empty() && has_thread;
  queue.paths.add(path);
  if (!is_scheduled) schedule();
}

std::optional<Path> BackgroundChecker::take(CheckQueue& queue) {
  const MutexLock lock(mutex_);
  if (timer_.stopping() || !queue.ready_at().expired()) return std::nullopt;
  std::optional<Path> path = queue.paths.take();
  if (path) queue.running.insert(*path);
  // Let another worker start the next check, because the check of this worker may hang.
  schedule();
  return path;
}

void BackgroundChecker::pause(CheckQueue& queue, Deadline until) {
  const MutexLock lock(mutex_);
  if (until.at_monotonic_ns() > queue.paused_until.at_monotonic_ns()) queue.paused_until = until;
}

// A failure to start a thread is ignored here, because a later add() calls this function again.
void BackgroundChecker::schedule() try {
  if (timer_.stopping()) return;
  Deadline next = Deadline::never();
  for (const CheckQueue* queue : {&files_, &listings_, &known_directories_}) {
    next = Deadline::earlier(next, queue->ready_at());
  }
  (void)(next.expired() ? workers_.wake() : timer_.wake_at(next));
} catch (const std::exception&) {  // NOLINT(bugprone-empty-catch): no memory for a thread
}

Deadline BackgroundChecker::on_timer() {
  const MutexLock lock(mutex_);
  schedule();
  return Deadline::never();
}

void BackgroundChecker::run_checks() {
  const InterruptScope until_stopped(timer_.cancellation());
  run_check(files_, &BackgroundChecker::check_file);
  run_check(listings_, &BackgroundChecker::check_listing);
  run_check(known_directories_, &BackgroundChecker::check_directory);
  const MutexLock lock(mutex_);
  schedule();
}

void BackgroundChecker::run_check(CheckQueue& queue, void (BackgroundChecker::*check)(PathView)) {
  std::optional<Path> path;
  try {
    path = take(queue);
    if (!path) return;
    (this->*check)(*path);
  } catch (const std::exception&) {
    // The process is out of memory. The check is dropped, and the path is queued again when it is next read.
    pause(queue, Deadline::in_ms(kPauseAfterErrorMs));
  }
  const MutexLock lock(mutex_);
  if (path) queue.running.erase(*path);
}

// --- Budgets ---

void BackgroundChecker::charge(CheckQueue& queue, int64_t requests) {
  if (!mount_.backend().traits().costs.lists_subtrees) return;
  const int64_t period_ns = budget_period_ms_ * kNsPerMs;
  const MutexLock lock(mutex_);
  queue.paid_at_ns = std::max(queue.paid_at_ns, Clock::system().monotonic_ns());
  queue.paid_at_ns += requests * period_ns / queue.requests_per_period;
  const int64_t affordable_at_ns = queue.paid_at_ns - kBurstPeriods * period_ns;
  queue.paused_until = Deadline::at_ns(std::max(queue.paused_until.at_monotonic_ns(), affordable_at_ns));
}

bool BackgroundChecker::is_postponed(PathView listing) const {
  const auto found = postponed_.find(Path(listing));
  return found != postponed_.end() && !found->second.until.expired();
}

void BackgroundChecker::schedule_next_check(const Path& listing, int64_t pages, bool has_failed) {
  const MutexLock lock(mutex_);
  const int64_t unpaid_ms = (listings_.paid_at_ns - Clock::system().monotonic_ns()) / kNsPerMs;
  const bool is_budget_low = unpaid_ms > kBurstPeriods * budget_period_ms_ / 2;
  if (postponed_.size() >= kMaxQueuedPaths) postponed_.clear();

  Postponement& next = postponed_[listing];
  const int64_t backoff_ms = std::max(2 * next.backoff_ms, pages * kPauseAfterErrorMs);
  next.backoff_ms = has_failed ? std::min(backoff_ms, kMaxCheckBackoffMs) : 0;
  int64_t delay_ms = next.backoff_ms;
  // If the budget of listing requests is low, delay the next check of this listing by `budget_period_ms_` for each of
  // its pages. A large directory then costs only one request per period on average, and cannot use up the requests that
  // the checks of small directories need.
  if (is_budget_low && pages > 1) delay_ms = std::max(delay_ms, pages * budget_period_ms_);
  next.until = Deadline::in_ms(delay_ms);
  if (delay_ms == 0) postponed_.erase(listing);
}

// --- Checks ---

Context BackgroundChecker::check_context() const {
  return {
      .deadline = Deadline::in_ms(kCheckTimeoutMs), .cancellation = &timer_.cancellation(), .bypass = {.cache = true}};
}

void BackgroundChecker::check_file(PathView path) {
  if (!mount_.serves(path, ObjectKind::file)) return;
  const Context ctx = check_context();
  const CachePath target = mount_.cache_path(path);
  const auto find_old = [&] {
    std::optional<CacheHit> entry = core_.reader().peek(target, ObjectKind::file, Reach::provider, ctx.deadline);
    if (entry && !entry->needs_revalidation_after_serving()) entry.reset();
    return entry;
  };
  const std::optional<CacheHit> entry = find_old();
  if (!entry) return;
  charge(files_, 1);
  const Result<Revalidation> checked = replies_.revalidate(ctx, target, *entry);
  if (!checked) return pause(files_, Deadline::in_ms(kPauseAfterErrorMs));
  // Normally, a rejected entry has been invalidated by now. If it is still there, its version cannot prove its content:
  // it has no version, or it was cached right after a change (is_racy()). Every later revalidation would fail too, so
  // erase the entry and read the file again.
  if (*checked == Revalidation::rejected && find_old()) {
    core_.tiers().erase_file(target, ctx.deadline);
    if (entry->has_content()) (void)core_.fills().read_file(ctx, mount_, target);
  }
  mount_.counters().add(CacheCounter::background_check);
}

std::optional<int64_t> BackgroundChecker::pages_of_old_listing(const CachePath& target) {
  Context ctx = check_context();
  if (const auto entry = core_.reader().peek(target, ObjectKind::listing, Reach::provider, ctx.deadline)) {
    const std::optional<ListingView> view = ListingView::parse(entry->envelope.payload);
    if (!view || !entry->needs_revalidation_after_serving()) return std::nullopt;
    return pages_for_entries(view->size());
  }
  // No valid listing was found, perhaps because a write below the directory has invalidated it since it was queued.
  // Readers may still use such a listing if recheck_listing() shows that the write has not changed it, and then it
  // still needs this check of its age. Do not charge the requests of recheck_listing() to the budget of background
  // checks, because the next reader would otherwise have to send them.
  ctx.bypass.cache = false;
  const std::optional<RecheckedListing> rechecked = core_.fills().recheck_listing(ctx, mount_, target);
  if (!rechecked || mount_.ages().is_recent(rechecked->listed_at_ns)) return std::nullopt;
  return pages_for_entries(rechecked->entries.size());
}

void BackgroundChecker::check_listing(PathView path) {
  if (!mount_.serves(path, ObjectKind::listing)) return;
  const CachePath target = mount_.cache_path(path);
  const std::optional<int64_t> cached_pages = pages_of_old_listing(target);
  if (!cached_pages) return;
  Context ctx = check_context();
  ctx.deadline = Deadline::in_ms(kCheckTimeoutMs + *cached_pages * kCheckTimeoutPerPageMs);
  const Result<SharedListing> listing = replies_.read_dir(ctx, target);

  const bool has_failed = !listing && !is_absence(listing.error().code);
  // If the listing has failed, charge the request budget for all its expected pages, because it may have failed only at
  // its last page.
  const int64_t pages = listing ? pages_for_entries((*listing)->size()) : *cached_pages;
  charge(listings_, pages);
  schedule_next_check(Path(path), pages, has_failed);
  if (has_failed) return pause(listings_, Deadline::in_ms(kPauseAfterErrorMs));
  mount_.counters().add(CacheCounter::background_check);
}

void BackgroundChecker::check_directory(PathView path) {
  const Context ctx = check_context();
  const CachePath target = mount_.cache_path(path);
  if (!target.make_current(ctx.deadline) || directories_.validity_of(path) != Validity::revalidate_after_serving)
    return;
  const Result<FileInfo> info = replies_.stat(ctx, target);
  charge(known_directories_, 1);
  if (!info && !is_absence(info.error().code)) return pause(known_directories_, Deadline::in_ms(kPauseAfterErrorMs));
  mount_.counters().add(CacheCounter::background_check);
}

}  // namespace ragfs

#include "ragfs/cache/read/early_checker.h"

#include <exception>
#include <optional>
#include <utility>
#include <vector>

#include "ragfs/base/interrupt.h"

namespace ragfs {
namespace {

constexpr size_t kMaxEarlyCheckThreads = 48;
constexpr size_t kMaxQueuedEarlyChecks = 256;

}  // namespace

EarlyChecker::EarlyChecker(MountCacheState& mount, CacheReader& reader, ContentChecker& checks)
    : mount_(mount),
      reader_(reader),
      checks_(checks),
      pool_({.name = "ragfs-check", .max_threads = kMaxEarlyCheckThreads}, [this] { run(); }) {}

void EarlyChecker::stop() {
  stop_.request();
  pool_.stop();
}

ClientRequest* EarlyChecker::active_request() const {
  ClientRequest* const request = mount_.request();
  return request != nullptr && request->uses_early_checks() ? request : nullptr;
}

// --- The request's own calls ---

bool EarlyChecker::await(const Context& ctx, PathView path, CheckedCall::Kind kind) {
  ClientRequest* const request = active_request();
  const std::shared_ptr<EarlyCheck> check = request == nullptr ? nullptr : request->plan().find(id_, path, kind);
  if (check == nullptr) return false;
  check->cancel();
  if (check->done.is_set()) return false;
  (void)wait_interruptibly(check->done, Deadline::earlier(ctx.deadline, check->useless_after));
  return true;
}

void EarlyChecker::before_check(const Context& ctx, PathView path, CheckedCall::Kind kind) {
  ClientRequest* const request = active_request();
  // Without a working log, no check outlasts its own call. Without a round trip, a thread costs more than it saves.
  if (request == nullptr || !mount_.trusts_log() || !mount_.backend().traits().costs.at_least(CallCost::round_trip)) {
    return;
  }
  ReadPlan& plan = request->plan();
  const ReadPlan::Checks checks =
      plan.before_check(as_mount_of(*request), {.path = Path(path), .kind = kind},
                        request->has_result_since(plan.sent_ns()), request->early_checks_end());
  if (checks.empty()) return;
  add_cached_versions(ctx, path, checks);
  plan.on_sending();
  const MutexLock lock(mutex_);
  for (const std::shared_ptr<EarlyCheck>& check : checks) {
    if (queue_.size() < kMaxQueuedEarlyChecks && pool_.wake()) queue_.push_back(check);
  }
}

// A file that RAGFS has written since the last request would otherwise count as new, and outdate the other checks.
void EarlyChecker::add_cached_versions(const Context& ctx, PathView first, const ReadPlan::Checks& checks) {
  std::deque<CachePath> targets;  // a deque, because `keys` points into it
  std::vector<LookupKey> keys;
  const auto add = [&](PathView path) {
    targets.push_back(mount_.checked_path(path));
    targets.back().skip_lease_wait();
    keys.push_back({.at = &targets.back(), .kind = ObjectKind::file});
  };
  add(first);
  for (const std::shared_ptr<EarlyCheck>& check : checks) add(check->call.path);
  const std::vector<LookupResult> found = reader_.lookup_many(keys, ctx.deadline, NearCopy::prefetch);
  for (size_t i = 0; i < found.size(); ++i) {
    const std::optional<CacheHit>& entry = found[i].hit ? found[i].hit : found[i].unconfirmed;
    if (entry) (void)results_.add_file(targets[i].path, entry->meta());
  }
}

void EarlyChecker::after_call(ClientRequest& request, const CheckedCall& call, bool is_missing) {
  if (request.plan().after_call(as_mount_of(request), call, is_missing)) {
    mount_.counters().add(CacheCounter::early_check_used);
  }
}

void EarlyChecker::on_file(PathView path, const FileMeta& meta, bool is_checked) {
  ClientRequest* const request = active_request();
  if (request == nullptr) return;
  request->on_result(results_.add_file(path, meta));
  // An early check of a large file could transfer much that the request does not want.
  const bool is_small = meta.size <= mount_.policy().config().max_file_size_bytes;
  if (is_checked && is_small) after_call(*request, {.path = Path(path)}, /*is_missing=*/false);
}

void EarlyChecker::on_stat(PathView path, const FileInfo& info) {
  if (ClientRequest* const request = active_request()) request->on_result(results_.add_stat(path, info));
}

void EarlyChecker::on_error(PathView path, ErrorCode code, CheckedCall::Kind kind, bool is_checked) {
  ClientRequest* const request = active_request();
  if (request == nullptr) return;
  request->on_result(results_.add_error(path));
  if (is_checked && code == ErrorCode::not_found) {
    after_call(*request, {.path = Path(path), .kind = kind}, /*is_missing=*/true);
  }
}

void EarlyChecker::on_listing(PathView path, std::span<const FileInfo> entries) {
  mount_.on_listed(path);
  if (ClientRequest* const request = active_request()) request->on_result(results_.add_listing(path, entries));
}

void EarlyChecker::on_listing_error(PathView path, ErrorCode code) {
  if (ClientRequest* const request = active_request()) request->on_result(results_.add_listing_error(path, code));
}

// --- The threads ---

std::shared_ptr<EarlyCheck> EarlyChecker::next_check() {
  const MutexLock lock(mutex_);
  if (queue_.empty()) return nullptr;
  std::shared_ptr<EarlyCheck> check = std::move(queue_.front());
  queue_.pop_front();
  return check;
}

void EarlyChecker::run() {
  const InterruptScope scope(stop_);
  while (const std::shared_ptr<EarlyCheck> check = next_check()) {
    if (!check->claim()) continue;
    try {
      if (!stop_.is_requested() && !check->useless_after.expired()) send(*check);
    } catch (const std::exception&) {  // NOLINT(bugprone-empty-catch): out of memory; the reader then checks by itself
    }
    check->done.set();
  }
}

// An error is ignored, because the reader then finds no check, and asks the backend itself. The result is recorded at
// once, so that it does not outdate the checks that are sent after its arrival.
void EarlyChecker::send(EarlyCheck& check) {
  const Context ctx;
  const PathView path = check.call.path;
  const CachePath target = mount_.checked_path(path);
  const bool is_stat = check.call.kind == CheckedCall::Kind::stat;
  // Unlike a read, wait for the leases, because a check without a stamp would count for no later call.
  if (!mount_.serves(path, ObjectKind::file) || !target.make_current(ctx.deadline)) return;
  LookupResult lookup = is_stat ? LookupResult() : reader_.lookup(target, ObjectKind::file, ctx.deadline);
  // With `content_revalidate_ms`, an earlier check may still last.
  if (lookup.hit ? checks_.is_checked(target, *lookup.hit) : checks_.is_checked_missing(target)) return;
  check.was_sent.store(true);
  mount_.counters().add(CacheCounter::early_check);
  if (is_stat) {
    const Result<FileInfo> info = checks_.stat(ctx, target);
    (void)(info ? results_.add_stat(path, *info) : results_.add_error(path));
    return;
  }
  const Result<ContentChecker::Checked> read =
      checks_.read(ctx, target, {}, lookup.hit ? std::move(lookup.hit) : std::move(lookup.unconfirmed));
  (void)(read ? results_.add_file(path, read->content.meta) : results_.add_error(path));
}

}  // namespace ragfs

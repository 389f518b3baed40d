#include "ragfs/locks/path_locks.h"

#include <string>
#include <utility>
#include <vector>

#include "ragfs/base/check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/locks/manager/lock_wait.h"

namespace ragfs {
namespace {

std::vector<LockRequest> to_lock_requests(std::span<const PathLockRequest> requests, bool make_parents) {
  std::vector<LockRequest> converted;
  converted.reserve(requests.size());
  for (const PathLockRequest& request : requests) {
    converted.push_back({std::string(request.path.text()), request.kind == PathLockKind::subtree, {}, make_parents});
  }
  return converted;
}

}  // namespace

PathLocks::State::State(const PathLocksConfig& config, int64_t started_ns, const LockProtocol& rules)
    : store(config.make_store ? config.make_store() : nullptr),
      files(dynamic_cast<FileLockStore*>(store.get())),
      manager(config.expire_ms, store.get(), config.on_lock_set, started_ns, rules) {}

PathLocks::PathLocks(PathLocksConfig config)
    : config_(std::move(config)), fork_guard_([this] {
        // In a child of fork(), leak the parent's state instead of destroying it: its mutexes may be locked, its thread
        // does not exist in the child, and its lock sets belong to the parent.
        state_.store(nullptr);
        abandon(&queue_);
      }) {}

PathLocks::~PathLocks() { shut_down(); }

void PathLocks::wait_for_orphans() {
  RAGFS_DCHECK(state_.load() == nullptr);
  started_ns_ = Clock::system().wall_ns();
}

void PathLocks::follow(const LockProtocol& rules) {
  RAGFS_DCHECK(state_.load() == nullptr);
  rules_ = rules;
}

PathLocks::State& PathLocks::state() {
  State* current = state_.load();
  if (current != nullptr) return *current;
  Result<PathLockTable::Held> drained;
  if (!config_.make_store) {
    // Before the LockManager (in state_) exists, hold() takes its locks only in the table queue_, where a lock set
    // would not see them. The mutations that hold such locks must therefore end before the first lock set is created.
    // Locking the whole tree in queue_ waits for them, and `drained` blocks new ones until this function returns. This
    // function cannot report an error, so if acquire() fails, state_ is set without waiting.
    const PathLockRequest everything{PathView(), PathLockKind::subtree};
    drained = queue_.acquire({&everything, 1}, Deadline::never());
  }
  auto created = std::make_unique<State>(config_, started_ns_, rules_);
  // If another thread has published its state first, `created` is discarded.
  return state_.compare_exchange_strong(current, created.get()) ? *created.release() : *current;
}

Result<PathLocks::Guard> PathLocks::hold(std::span<const PathLockRequest> requests, int64_t timeout_ms,
                                         bool make_parents) {
  const Deadline deadline = Deadline::in_ms(timeout_ms);
  Result<PathLockTable::Held> queued = queue_.acquire(requests, Deadline::at_ns(0));
  if (!queued && timeout_ms > 0) {
    const LockWait waiting;
    const LockWaitStats::Timer timer(queue_waits_);
    queued = queue_.acquire(requests, deadline);
  }
  if (!queued) ++queue_refusals_;
  if (!queued) return std::unexpected(deadline.expired() ? lock_timeout_error(timeout_ms) : std::move(queued.error()));
  if (!config_.make_store && state_.load() == nullptr) return Guard{*std::move(queued), {}};
  auto granted = manager().hold(to_lock_requests(requests, make_parents), deadline.remaining_ns() / kNsPerMs);
  if (granted) return Guard{*std::move(queued), *std::move(granted)};
  if (granted.error().code == ErrorCode::lock_conflict) return std::unexpected(lock_timeout_error(timeout_ms));
  return std::unexpected(std::move(granted.error()));
}

Result<LockManager::Hold> PathLocks::check_covers(std::string_view lease_ref,
                                                  std::span<const PathLockRequest> requests) {
  return manager().check_covers(lease_ref, to_lock_requests(requests, /*make_parents=*/false));
}

Result<FileLockStore::Removal> PathLocks::begin_removal(PathView path) {
  FileLockStore* const files = file_store();
  if (files == nullptr) return FileLockStore::Removal();
  return files->begin_removal(path);
}

FlaggedResult<void> PathLocks::remove(FileSystem& tree, const Context& ctx, PathView path, bool recursive,
                                      const VersionCondition& condition, std::optional<PathView> locked_as) {
  RAGFS_ASSIGN_OR_RETURN(auto removal, begin_removal(locked_as.value_or(path)));
  FlaggedResult<void> removed = recursive ? tree.remove_all(ctx, path, condition) : tree.remove(ctx, path, condition);
  if (removed && recursive) removal.removed();
  if (recursive) return removed;
  // A directory that contains only lock files counts as empty: delete those files and try again.
  if (removed || removed.error().code != ErrorCode::directory_not_empty || !removal.remove_lock_files()) {
    return removed;
  }
  removed = tree.remove(ctx, path, condition);
  // In a backend such as S3, a directory may exist only as the prefix of its files. Deleting the lock files has then
  // already removed it.
  if (!removed && removed.error().code == ErrorCode::not_found) return {};
  return removed;
}

void PathLocks::stop_renewal() {
  if (State* const current = state_.load()) current->manager.stop_renewal();
}

bool PathLocks::is_in_lock_set(PathView path) const {
  State* const current = state_.load();
  return current != nullptr && current->manager.is_in_lock_set(path.text());
}

bool PathLocks::has_lock_sets() const {
  State* const current = state_.load();
  return current != nullptr && current->manager.report().active > 0;
}

LockWaitTotals PathLocks::waits() const {
  LockWaitTotals totals;
  queue_waits_.add_to(totals);
  if (State* const current = state_.load()) current->manager.wait_stats().add_to(totals);
  return totals;
}

uint64_t PathLocks::refusals() const {
  State* const current = state_.load();
  return queue_refusals_ + (current == nullptr ? 0 : current->manager.report().conflicts_total);
}

std::vector<ListedLock> PathLocks::list() const {
  State* const current = state_.load();
  return current == nullptr ? std::vector<ListedLock>() : current->manager.list();
}

void PathLocks::shut_down() { std::unique_ptr<State>(state_.exchange(nullptr)).reset(); }

}  // namespace ragfs

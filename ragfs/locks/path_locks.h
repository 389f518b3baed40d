// PathLocks: the user-visible path locks of one Instance in this process.
//
// Owns the LockManager and the LockStore of the configured provider. A child of fork() gets new ones, without the
// parent's lock sets. The cache's per-path mutation lock is separate and is always taken as well.
//
// hold() first takes the locks in a PathLockTable, which serves conflicting mutations in arrival order and normally
// allocates no memory. It then takes them in the LockManager too, which excludes lock sets and other processes. It
// skips the LockManager if there is no LockStore and manager() was never called, because no lock set can exist then.
// "Provider" here is the setting pathlock.provider (`memory`, `filesystem` or `cache`), not a cache provider.
// Thread-safety: all methods except shut_down() may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/file_system.h"
#include "ragfs/locks/manager/file_lock_store.h"
#include "ragfs/locks/manager/lock_manager.h"
#include "ragfs/locks/path_lock_table.h"

namespace ragfs {

class BorrowedLockStatus;

struct PathLocksConfig {
  // Lifetime of a token without renewal. A token represents a lock in the LockStore, where other processes see it.
  int64_t expire_ms = 30'000;
  // Creates the LockStore, and is called once per process. Empty for the provider `memory`, which has no LockStore.
  std::function<std::unique_ptr<LockStore>()> make_store;
  // Called for each new lock set. It returns the steps that make the cache revalidate the locked files.
  LockManager::LockSetObserver on_lock_set;
};

class PathLocks {
 public:
  explicit PathLocks(PathLocksConfig config = {});
  ~PathLocks();

  // Declares that this process may resume the jobs of a process that was killed before this call. Acquisitions then
  // wait beyond their timeout until the killed process's tokens expire (lock_timeout.h). Call it before the first lock
  // is taken.
  void wait_for_orphans();
  // Selects the rules of a version of OpenViking. Call it before the first lock is taken.
  void follow(const LockProtocol& rules);
  const LockProtocol& rules() const { return rules_; }
  // Declares that OpenViking's bundled module manages the locks that exclude other processes, so that reports include
  // them. Call it before another thread uses this object.
  void set_borrowed(std::shared_ptr<BorrowedLockStatus> status) { borrowed_ = std::move(status); }
  // Returns nullptr unless set_borrowed() was called.
  const std::shared_ptr<BorrowedLockStatus>& borrowed() const { return borrowed_; }

  // Returns the LockManager, and creates it on first use. That first call waits until the locks that hold() has granted
  // without the LockManager are released. The caller must therefore not own the result of such a hold(), or it would
  // deadlock.
  LockManager& manager() { return state().manager; }
  // Whether this process has any lock set. Unlike manager(), this method never waits for running mutations.
  bool has_lock_sets() const;
  // As in LockManager. It never waits for running mutations either.
  bool is_in_lock_set(PathView path) const;
  // The waits for other owners, and the number of requests that failed because of one. These never wait either.
  LockWaitTotals waits() const;
  uint64_t refusals() const;
  // Returns the locks of the lock sets of this process, also without waiting.
  std::vector<ListedLock> list() const;
  // Returns the object that manages the lock files if pathlock.provider is `filesystem`, and otherwise nullptr.
  FileLockStore* file_store() { return config_.make_store ? state().files : nullptr; }

  // The path locks that hold() has taken for one mutation. The destructor releases them.
  struct Guard {
    PathLockTable::Held queued;
    LockManager::Hold granted;  // empty if hold() skipped the LockManager
  };
  // Takes the path locks of one mutation, and waits up to `timeout_ms` for them (0 = one attempt). `make_parents`
  // allows creating the directories of lock files.
  // Errors: lock_conflict `lock acquire timed out after Nms`; would_block if there are too many waiters; those of the
  // LockStore.
  Result<Guard> hold(std::span<const PathLockRequest> requests, int64_t timeout_ms, bool make_parents = false);
  // Used instead of hold() for a mutation under a lock set: checks that the lock set is valid and covers `requests`.
  // Errors: as LockManager::check_covers().
  Result<LockManager::Hold> check_covers(std::string_view lease_ref, std::span<const PathLockRequest> requests);

  // Removes a locked path from `tree`. Lock files do not count as contents of a directory.
  // `locked_as` is the path under which this object has locked `path`, if that is another one (foreign_locks.h).
  FlaggedResult<void> remove(FileSystem& tree, const Context& ctx, PathView path, bool recursive,
                             const VersionCondition& condition = {}, std::optional<PathView> locked_as = {});
  // Call this before removing or renaming a locked path, and keep the result until that operation ends. A directory may
  // contain lock files of this process. The result keeps their locks valid, and suspends their renewal, which could
  // recreate the files. It does nothing unless the path locks are kept in lock files.
  // Errors: as FileLockStore::begin_removal().
  Result<FileLockStore::Removal> begin_removal(PathView path);

  // Permanently stops the thread that renews the tokens in lock files or Redis. Lock sets stay held.
  void stop_renewal();
  // Releases all lock sets. No mutation may still hold its locks from hold(), and no other thread may use this object.
  void shut_down();

 private:
  struct State {
    State(const PathLocksConfig& config, int64_t started_ns, const LockProtocol& rules);
    const std::unique_ptr<LockStore> store;
    FileLockStore* const files;  // `store`, if it has that type
    LockManager manager;
  };
  State& state();

  const PathLocksConfig config_;
  int64_t started_ns_ = 0;  // the wall clock time of wait_for_orphans(), or 0 if it was not called
  LockProtocol rules_;
  std::shared_ptr<BorrowedLockStatus> borrowed_;
  PathLockTable queue_;
  LockWaitStats queue_waits_;
  std::atomic<uint64_t> queue_refusals_{0};
  std::atomic<State*> state_{nullptr};  // owned; created on first use in each process
  const ForkGuard fork_guard_;
};

}  // namespace ragfs

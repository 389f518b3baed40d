// ClientLocks: translates the lock requests and the automatic locks of the Python module into LockManager calls.
//
// It names lock files, creates their directories and reports errors as upstream RAGFS does. Where a lock is stored
// depends on `pathlock.provider`:
// - `filesystem`: in a lock file, if other processes can reach the mount; otherwise only in memory.
// - `memory`: only in memory.
// - `cache`: in Redis. Such a lock creates no directories.
// OpenViking relies on the directories that upstream creates for its lock files (lock_directories.h). A lock that is
// only in memory therefore creates them too, in the versions in which upstream's does (lock_protocol.h).
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/client_error.h"
#include "openviking/client/path_resolver.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::openviking {

// Returns the time in milliseconds for which a new lock set waits, if its caller has asked for `timeout_ms`.
//
// After a removal, OpenViking locks the two summaries of the parent directory with a timeout of zero. Concurrent
// removals in one directory would then refuse each other, although each needs that lock only briefly. A lock set that
// has only exact locks of `.abstract.md` and `.overview.md` therefore waits for at least 1 s.
int64_t lock_set_timeout_ms(const std::vector<LockRequest>& requests, int64_t timeout_ms);

// Returns the result of a release as the module reports it. A failure of the storage is only logged, because the locks
// count as released, and their files expire. After an error, OpenViking would release the lock set again, which is
// unknown by then, or its client would send a message again that is already stored.
// Errors: invalid_argument, if the caller may not release the lock set.
Result<void> as_module_release(Result<void> released);

// Releases the automatic lock of a mutation, and returns the mutation's result.
template <typename T>
ClientResult<T> finish_mutation(LockManager::Hold& guard, ClientResult<T> result) {
  (void)as_module_release(guard.release());
  return result;
}

class ClientLocks {
 public:
  // `instance` must outlive this object.
  explicit ClientLocks(const Instance& instance)
      : instance_(instance),
        table_(instance.table()),
        resolver_(table_),
        locks_(instance.locks()),
        in_redis_(instance.config().pathlock.provider == "cache"),
        timeout_ms_(instance.config().pathlock.timeout_ms()) {}

  // The lock sets of this process. A child of fork() starts without any.
  LockManager& manager() const { return locks_.manager(); }
  const LockProtocol& rules() const { return locks_.rules(); }
  // Returns the request for a lock set on `path`, and with `tree` on its subtree. Asks no object store.
  ClientResult<LockRequest> request_for(std::string_view path, bool tree);
  // As in LockManager. For a lock that is only in memory, they also take the SoleWriterLock, if there is one, and
  // create the directory in which upstream would put the lock file.
  ClientResult<LockSetRef> acquire(std::vector<LockRequest> requests, int64_t timeout_ms,
                                   std::string_view owner_lock_set, const LockCaller& caller = {});
  ClientResult<LockManager::Attempted> try_acquire(const std::vector<LockRequest>& requests,
                                                   std::string_view owner_lock_set, const LockCaller& caller = {});
  // Counts the conflict, and returns the error for a caller that stops retrying try_acquire().
  ClientError report_timeout(const LockConflict& conflict, int64_t waited_ms, const LockCaller& caller) const;
  ClientResult<LockSetRef> adopt(const LockHandoff& handoff, const LockCaller& caller) const;

  struct Target {
    const ResolvedPath* location;
    bool tree;  // also lock everything below the path
  };
  // Locks `targets` for one mutation (the automatic lock). If `ctx` has a lock set, only checks that it covers them.
  // `make_parents` allows creating the missing parent directories of the targets. Without it, a missing parent is
  // reported as "not found" for the first target. `op` affects only how errors are reported.
  ClientResult<LockManager::Hold> hold(const Context& ctx, const std::vector<Target>& targets,
                                       ClientOp op = ClientOp::write, bool make_parents = true);

 private:
  // Creates the directory that would contain the lock file of a lock set that is only in memory.
  // Errors: an ancestor is a file; a timeout or network error while creating directory markers.
  ClientResult<void> make_lock_dir(const LockRequest& request);
  bool has_lock_file(const std::string& path) const;
  bool creates_directories() const { return !in_redis_ && !rules().has_logical_paths(); }
  // The further steps of acquire().
  ClientResult<void> prepare_paths(std::vector<LockRequest> requests);
  ClientResult<void> prepare_or_release(const LockSetRef& lock_set);
  bool prepares_before_grant(const std::vector<LockRequest>& requests, std::string_view owner_lock_set) const;

  const Instance& instance_;
  MountTable& table_;
  const PathResolver resolver_;
  PathLocks& locks_;
  const bool in_redis_;  // locks are Redis keys, so there are no lock files
  const int64_t timeout_ms_;
};

}  // namespace ragfs::openviking

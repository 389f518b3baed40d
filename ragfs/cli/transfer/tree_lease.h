// One lock for a whole tree that a command fills. With lock files, it saves several requests for each file.
// Thread safety: try_lock() may be called from any thread, and the others from the session's.
#pragma once

#include "ragfs/base/sync.h"
#include "ragfs/cli/session.h"
#include "ragfs/context.h"
#include "ragfs/mirror/restore.h"
#include "ragfs/path.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::cli {

// Lets a repeated command wait until the locks of its killed predecessor have expired. Must precede the first lock.
void wait_for_killed_run(const Session& session, Instance& instance);

class TreeLocks {
 public:
  // `instance` must outlive this object, and this object its leases.
  explicit TreeLocks(Instance& instance) : instance_(instance) {}

  // Locks the subtree `dir` if that is possible at once, and otherwise returns nullptr.
  TreeLease try_lock(PathView dir);
  // If the locks are files and `dir` is missing, creates and locks it until finish(), and puts the lock set into
  // `context`. Otherwise, or after an error, each write takes its own lock, and reports its own errors.
  void try_lock_new(Context& context, PathView dir);
  // Call this after the last lease is destroyed. Errors: the first lock file that could not be removed.
  Result<void> finish();

 private:
  Instance& instance_;
  Mutex mutex_;
  Result<void> released_ RAGFS_GUARDED_BY(mutex_);
  TreeLease new_tree_;
};

}  // namespace ragfs::cli

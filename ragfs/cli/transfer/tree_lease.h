// One lock for a whole tree that a command fills. With lock files, it saves several requests for each file.
// Thread safety: both functions may be called from any thread.
#pragma once

#include "ragfs/context.h"
#include "ragfs/mirror/restore.h"
#include "ragfs/path.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::cli {

// Locks the subtree `dir` if that is possible at once, and otherwise returns nullptr.
TreeLease try_lock_tree(PathLocks& locks, PathView dir);

// If the locks are files and `dir` is missing, creates and locks it, and puts the lock set into `context`. Otherwise,
// or after an error, returns nullptr; each write then takes its own lock, and reports its own errors.
TreeLease try_lock_new_tree(Instance& instance, Context& context, PathView dir);

}  // namespace ragfs::cli

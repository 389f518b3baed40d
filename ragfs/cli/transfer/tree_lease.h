// One lock for a whole tree that a command fills. With lock files, it saves several requests for each file.
// Thread safety: try_lock_tree() may be called from any thread, and the others from the session's.
#pragma once

#include "ragfs/cli/session.h"
#include "ragfs/context.h"
#include "ragfs/mirror/restore.h"
#include "ragfs/path.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::cli {

// Lets a repeated command wait until the locks of its killed predecessor have expired. Must precede the first lock.
void wait_for_killed_run(const Session& session, Instance& instance);

// Locks the subtree `dir` if that is possible at once, and otherwise returns nullptr.
TreeLease try_lock_tree(PathLocks& locks, PathView dir);

// If the locks are files and `dir` is missing, creates and locks it, and puts the lock set into `context`. Otherwise,
// or after an error, returns nullptr; each write then takes its own lock, and reports its own errors.
TreeLease try_lock_new_tree(Instance& instance, Context& context, PathView dir);

}  // namespace ragfs::cli

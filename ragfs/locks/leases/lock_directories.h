// Creates the directories of a lock in an object store.
//
// Upstream creates the missing parents of each path that it locks, so they outlast their last file. OpenViking relies
// on that. Other backends reject a write below a missing directory, and the caller then creates it. An object store
// accepts the write, so its directories must be created beforehand.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/file_system.h"

namespace ragfs {

// Calls mkdir() for each missing ancestor of `path` if `fs` is an object store, and does nothing otherwise.
// Errors: only timeout and network. Others, such as a policy that forbids markers, need not affect the locked path.
Result<void> make_marker_parents(FileSystem& fs, const Context& ctx, PathView path);

}  // namespace ragfs

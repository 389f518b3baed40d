// Connects the cache of a localfs mount to the directory that is now at the mount's path.
//
// Thread-safety: the functions have no state.
#pragma once

#include "ragfs/backends/local/local_root.h"
#include "ragfs/cache/mount_state.h"
#include "ragfs/runtime/caching/log_sources.h"

namespace ragfs {

// Returns nullptr unless `backend` is a localfs without any wrapper.
LocalRoot* local_root_of(const FileSystem& backend);

// Gives `tree` and `config` the backend identity that `root` has now. Turns the cache off if there is none.
void relocate_mount(const LocalRoot& root, MountedTree& tree, CachedMountConfig& config);

}  // namespace ragfs

// needs_automatic_lock(): decides which paths a mutation locks, for PathLockFileSystem and for the Python module.
// Thread-safety: a pure function.
#pragma once

#include "ragfs/file_system.h"
#include "ragfs/fs/names.h"

namespace ragfs {

// Returns whether a mutation of `path` must hold the path's lock, or a lock set that covers the path. `traits` are
// those of the path's mount. Lock files need no lock. Neither do the files of a control backend, such as a message
// queue: a write to such a file is a command, and the backend orders its commands itself.
inline bool needs_automatic_lock(const Context& ctx, const FileSystemTraits& traits, PathView path) {
  return !ctx.bypass.auto_pathlock && !traits.is_control() && !is_lock_file_name(path.name());
}

}  // namespace ragfs

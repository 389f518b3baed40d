// Creates the parent directories of a locked path in an object store (S3).
//
// In an object store, a directory disappears with its last file unless it has a directory marker: the object "dir/"
// that mkdir() creates. Upstream calls mkdir() for the missing parents of each path that it locks. OpenViking therefore
// expects a directory to still exist after its last file is removed.
//
// Most backends need no such step: they reject a write below a missing directory, and the caller then creates it. An
// object store accepts the write, so the markers must be created beforehand.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/file_system.h"

namespace ragfs {

// Calls mkdir() for each missing ancestor of `path` if `fs` is an object store, and does nothing otherwise.
// Errors: only timeout and network. Other errors are ignored, because the locked path may still be writable, for
// example if a bucket policy only forbids directory markers.
Result<void> make_marker_parents(FileSystem& fs, const Context& ctx, PathView path);

}  // namespace ragfs

// Maps between paths and the lock files that hold their leases. The names match upstream RAGFS
// (docs/internals/formats.md).
//
// A directory's lock file is inside the directory. Any other path has a "sidecar": a lock file in its parent directory.
// Thread-safety: pure functions.
#pragma once

#include <string>
#include <string_view>

namespace ragfs {

// Returns the lock file of a directory: "/a/b/.path.ovlock" for "/a/b".
std::string directory_lock_path(std::string_view dir);
// Returns the sidecar of a file or of a path that does not exist: "/a/.exact.ovlock.f.HASH" for "/a/f". HASH is the
// first 16 hex digits of the path's SHA-1. The file name ("f") is sanitized and truncated.
std::string sidecar_lock_path(std::string_view path);
// Returns one of the two paths above, in the form that upstream reports to a lease's holder. The only difference is
// that the path of a sidecar in the root directory starts with "//".
std::string lease_lock_path(std::string_view path, bool is_dir);
// Returns the path that the lock file `file` protects. The result is wrong if sidecar_lock_path() sanitized or
// truncated the file name, so callers must verify it.
std::string guess_locked_path(std::string_view file);

}  // namespace ragfs

// Maps between paths and the lock files that hold their locks. The names are the same as those of upstream, which is
// OpenViking's own module (docs/internals/formats.md).
//
// A directory's lock file is inside the directory. Any other path has a "sidecar": a lock file in its parent directory.
// Thread-safety: pure functions.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/locks/manager/lock_request.h"

namespace ragfs {

// Returns the lock file of a directory: "/a/b/.path.ovlock" for "/a/b".
std::string directory_lock_path(std::string_view dir);
// Returns the lock file of a file or of a missing path. It is in the parent directory, and is called a sidecar:
// "/a/.exact.ovlock.f.HASH" for "/a/f". HASH is the first 16 hex digits of the path's SHA-1. The file name ("f") is
// sanitized and truncated.
std::string sidecar_lock_path(std::string_view path);
// Returns the lock file of `path` as OpenViking's own module reports it to a lock set's holder: directory_lock_path()
// if `is_dir` is true, and otherwise sidecar_lock_path(). In the second case, it adds an extra leading slash if the
// lock file is in the root directory.
std::string lock_set_file_path(std::string_view path, bool is_dir);
// Returns the path that the lock file `file` protects. The result is wrong if sidecar_lock_path() sanitized or
// truncated the file name, so callers must verify it.
std::string guess_locked_path(std::string_view file);

// Returns the lock that each possible lock file stands for in a handoff, which passes a lock set to a new holder. It is
// normally an element of `covered`, the handoff's list of locks. Old OpenViking versions send an empty list. The path
// is then derived from the file name, and a tree lock is assumed until FileLockStore::read_offer() has read the token.
std::map<std::string, LockRequest> locks_by_file(const LockHandoff& handoff);

// Removes the extra leading slash that OpenViking's own module puts before some lock files in the root directory.
std::string normalized_lock_path(const std::string& lock_path);

}  // namespace ragfs

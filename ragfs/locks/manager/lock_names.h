// Maps between paths and the lock files that hold their locks. The names are the same as those of upstream, which is
// OpenViking's own module (docs/internals/formats.md).
//
// A directory's lock file is inside the directory. Any other path has a "sidecar": a lock file in its parent directory.
// Thread-safety: pure functions.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/locks/manager/lock_request.h"

namespace ragfs {

// Returns the lock file of a directory: "/a/b/.path.ovlock" for "/a/b".
std::string directory_lock_path(std::string_view dir);
// Returns the sidecar of a file or of a path that does not exist: "/a/.exact.ovlock.f.HASH" for "/a/f". HASH is the
// first 16 hex digits of the path's SHA-1. The file name ("f") is sanitized and truncated.
std::string sidecar_lock_path(std::string_view path);
// Returns directory_lock_path() if `is_dir` is true, and otherwise sidecar_lock_path(), in the form that upstream
// reports to a lock set's holder. That form differs in one case: a sidecar in the root directory starts with "//".
std::string lock_set_file_path(std::string_view path, bool is_dir);
// Returns the path that the lock file `file` protects. The result is wrong if sidecar_lock_path() sanitized or
// truncated the file name, so callers must verify it.
std::string guess_locked_path(std::string_view file);

// Returns the element of `covered` whose lock file is `file`. `covered` lists the locks that a handoff claims.
// Old OpenViking versions send an empty list. The path is then derived from the file name, and the result is a tree
// lock; read_offer() reduces it to the kind that the token has.
std::optional<LockRequest> locked_by(const std::string& file, const std::vector<LockRequest>& covered);

// Removes the extra leading slash that upstream puts before the name of a sidecar in the root directory.
std::string normalized_lock_path(const std::string& lock_path);

}  // namespace ragfs

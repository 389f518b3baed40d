// Names of lock files. They match upstream RAGFS (docs/formats.md). Thread-safety: pure functions.
#pragma once

#include <string>
#include <string_view>

namespace ragfs {

// The lock file of a directory: "/a/b" has "/a/b/.path.ovlock".
std::string directory_lock_path(std::string_view dir);
// The lock file beside a file or a path that does not exist: "/a/f" has "/a/.exact.ovlock.f.<16 hex of SHA-1 of /a/f>".
std::string sidecar_lock_path(std::string_view path);
// The lock file that upstream reports for a lease. In the root directory a sidecar's name starts with two slashes.
std::string lease_lock_path(std::string_view path, bool is_dir);
// The path that a lock file belongs to. Wrong if the name had to be changed for the sidecar, so callers must verify it.
std::string guess_locked_path(std::string_view file);

}  // namespace ragfs

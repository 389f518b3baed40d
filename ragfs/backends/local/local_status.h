// Converts `struct stat` to RAGFS metadata.
// Thread-safety: pure functions.
#pragma once

#include <sys/stat.h>

#include <string>
#include <string_view>

#include "ragfs/file_system.h"

namespace ragfs {

inline constexpr mode_t kPermissionBits = 07777;

inline int64_t to_ns(const struct timespec& time) { return time.tv_sec * 1'000'000'000LL + time.tv_nsec; }

// Returns the result of stat(), or an entry of a listing. A file with several hard links is marked as aliased.
FileInfo info_of(std::string_view name, const struct stat& status);
FileMeta meta_of(const struct stat& status);
// A file that is reached through a symlink, or has several hard links, is reported as aliased.
FileContent result_of_read(Bytes data, const struct stat& status, bool via_symlink);
// Returns the result of a whole-file write of `bytes` bytes.
WriteResult result_of_write(uint64_t bytes, const struct stat& status, bool via_symlink);
// Returns the file's version: 15 binary bytes derived from its ctime, inode number, size and mtime.
std::string version_of(const struct stat& status);

// Returns whether two stat results of the same file have equal size, mtime and ctime.
bool same_state(const struct stat& a, const struct stat& b);

// Whether an entry with the name of a path-lock file can hold a token.
bool may_be_lock_file(const struct stat& status);

}  // namespace ragfs

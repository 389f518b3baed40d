// resolve_without_openat2(): opens a path with the restrictions of openat2(2), for systems that lack that call.
//
// Kernels before 5.6 have no openat2, and some container runtimes filter it. This function gives the kernel one name at
// a time, relative to an open directory and with O_NOFOLLOW, and interprets symlinks itself. It never opens "..", so a
// concurrent rename or a swapped symlink cannot lead it above the starting directory. It costs two system calls per
// component.
// Thread-safety: the function has no state.
#pragma once

#include <cstdint>
#include <string_view>

#include "ragfs/base/posix_files.h"

namespace ragfs {

enum class Symlinks : uint8_t {
  reject,   // like RESOLVE_NO_SYMLINKS: -ELOOP
  beneath,  // like RESOLVE_BENEATH: -EXDEV for a link that is absolute or leaves `dir_fd`
};

// Opens the relative `path`. `flags` are those of open(2), except O_CREAT. Returns a descriptor or a negated errno.
int resolve_without_openat2(PosixFiles& files, int dir_fd, std::string_view path, int flags, Symlinks symlinks);

}  // namespace ragfs

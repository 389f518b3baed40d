// Classifies the host's file systems by what RAGFS may assume about them (docs/guides/local-storage.md).
// Thread safety: no state.
#pragma once

#include <cstdint>

#include "ragfs/base/posix_files.h"

namespace ragfs {

enum class FileSystemKind : uint8_t {
  // Only this kernel changes it, and it has POSIX semantics: stat() is current, file times come from this host's clock,
  // inotify and locks reach every writer, and a rename replaces an open file atomically.
  local,
  // The other kinds are *non-local*, and promise none of that.
  nfs,
  smb,
  other,  // FUSE, FAT, and every type that is not known
};

// `fd` may be an O_PATH descriptor. Makes one system call, whose failure gives `other`.
FileSystemKind file_system_kind(PosixFiles& files, int fd);

inline bool is_on_local_file_system(int fd) {
  return file_system_kind(PosixFiles::system(), fd) == FileSystemKind::local;
}

// Whether syncfs(2) is known to make every file on the file system of `fd` durable before it returns.
bool has_reliable_syncfs(PosixFiles& files, int fd);

}  // namespace ragfs

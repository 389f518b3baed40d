// Classifies the host's file systems by what RAGFS may assume about them (docs/guides/local-storage.md).
//
// localfs relies on a property only if the file system is local, a probe has tested it, or each call checks it.
// Besides the fallbacks in the headers of ragfs/backends/local, it has these for a non-local file system:
// - It notices one below its root without a further system call, because it first opens paths with RESOLVE_NO_XDEV.
// - It repeats a call after ESTALE, unless the call is an append or a write at an offset.
// - A full disk may be reported only by close() or a flush. It therefore closes a new file before the rename, and
//   flushes a file that it changes in place before it releases the file's lock.
// - If RENAME_NOREPLACE may let several callers succeed, it creates the name as a hard link, or else with O_EXCL.
// - It ignores the error that says that a directory does not support fsync or modes.
// - It locks only bytes beyond the contents, because locks may be mandatory. Another program's lock makes a read wait.
// - It does not cache a listing whose names are not case-sensitive.
//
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

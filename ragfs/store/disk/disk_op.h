// DiskOp and ErrnoClass: classify the disk tier's system calls and their errors (docs/internals/design.md 8.1, rules 1
// and 2).
//
// After a suspicious error, DiskFence runs a check: an fstat() of the cache directory, which fails once the file
// system has shut down because its device is dead (disk_fence.h).
// Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <string_view>

namespace ragfs {

enum class DiskOp : uint8_t {
  open,
  read,
  write,
  fdatasync,
  fsync,
  rename,
  unlink,
  close,
  list,
  stat,
};
inline constexpr size_t kDiskOpCount = static_cast<size_t>(DiskOp::stat) + 1;

std::string_view disk_op_name(DiskOp op);
// True if the call may modify the file system; this includes every open. After such a call fails, the check starts with
// syncfs(), which forces a file system on a dead device to shut down.
bool is_write_kind(DiskOp op);

enum class ErrnoClass : uint8_t {
  ignore,     // concerns one file or this process (ENOSPC, ENOENT, EMFILE, ...)
  check,      // may indicate a disk failure; DiskFence runs a check
  fence_now,  // the device is gone or read-only
};
// A short read or write is reported with `sys_errno` 0, which is classified as `ignore`.
ErrnoClass errno_class(int sys_errno);
// Returns a name such as "EIO", or "0" if the errno has no name.
std::string_view errno_name(int sys_errno);

}  // namespace ragfs

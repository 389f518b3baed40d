// DiskOp and ErrnoClass: classify the disk tier's system calls and their errors (docs/internals/cache.md#the-fence,
// rules 1 and 2).
//
// After an error that may indicate a disk failure, DiskFence runs a "check": it calls fstat() on the cache directory.
// That call fails once the file system has shut down because its device is dead. DiskFence then fences the disk, which
// means that it takes the disk out of service (disk_fence.h).
//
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
// Returns true if the call may modify the file system; every open counts as such a call. After such a call has failed,
// DiskFence calls syncfs() before its fstat(), because syncfs() forces a file system on a dead device to shut down.
bool is_write_kind(DiskOp op);

enum class ErrnoClass : uint8_t {
  ignore,     // concerns one file or this process (ENOSPC, ENOENT, EMFILE, ...)
  check,      // may indicate a disk failure, so DiskFence tests the disk with fstat()
  fence_now,  // the device is gone or read-only
};
// `sys_errno` is a positive errno. The value 0 (success) is classified as `ignore`.
ErrnoClass errno_class(int sys_errno);
// Returns a name such as "EIO", or "0" if the errno has no name.
std::string_view errno_name(int sys_errno);

}  // namespace ragfs

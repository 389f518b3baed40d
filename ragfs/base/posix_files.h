// PosixFiles: an interface to the file system calls, so that tests can inject faults.
//
// Code that stores data on disk uses this interface. Tests substitute one that returns EIO, ENOSPC, EINTR or
// short transfers (tests/support/faulty_files.h). Each method makes one system call and never retries; file_io.h has
// the retry loops. Each returns the call's result or the negated errno, so callers never read errno.
// Only statx() and faccessat() may make a second call: they use an older one if a container runtime blocks the first.
// Thread safety: all methods may be called from any thread. The caller owns the descriptors.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/types.h>
#include <sys/vfs.h>

#include <cstddef>
#include <cstdint>

struct fsxattr;

namespace ragfs {

class PosixFiles {
 public:
  virtual ~PosixFiles() = default;

  // True if callers may bypass this interface and pass its descriptors directly to the kernel, such as to io_uring.
  virtual bool is_kernel() const { return false; }

  virtual int openat(int dir_fd, const char* path, int flags, mode_t mode) = 0;
  // `resolve`: RESOLVE_* of <linux/openat2.h>.
  virtual int openat2(int dir_fd, const char* path, int flags, mode_t mode, uint64_t resolve) = 0;
  virtual int close(int fd) = 0;

  virtual ssize_t pread(int fd, void* buffer, size_t size_bytes, off_t offset) = 0;
  virtual ssize_t write(int fd, const void* data, size_t size_bytes) = 0;
  virtual ssize_t pwrite(int fd, const void* data, size_t size_bytes, off_t offset) = 0;
  // `offset_in` is advanced; the output goes to the descriptor's own position.
  virtual ssize_t copy_file_range(int fd_in, off_t* offset_in, int fd_out, size_t size_bytes) = 0;

  virtual int fstat(int fd, struct stat* out) = 0;
  virtual int fstatat(int dir_fd, const char* path, struct stat* out, int flags) = 0;
  virtual int statx(int dir_fd, const char* path, int flags, unsigned mask, struct statx* out) = 0;
  virtual ssize_t getdents64(int fd, void* buffer, size_t size_bytes) = 0;
  virtual ssize_t readlinkat(int dir_fd, const char* path, char* buffer, size_t size_bytes) = 0;
  virtual int faccessat(int dir_fd, const char* path, int mode, int flags) = 0;

  virtual int ftruncate(int fd, off_t size_bytes) = 0;
  // {access time, modification time}, as utimensat takes them.
  virtual int futimens(int fd, const struct timespec times[2]) = 0;
  virtual int fchmod(int fd, mode_t mode) = 0;
  virtual int fchown(int fd, uid_t user, gid_t group) = 0;
  // Does not follow a symlink.
  virtual int fchmodat(int dir_fd, const char* path, mode_t mode) = 0;
  virtual ssize_t flistxattr(int fd, char* names, size_t size_bytes) = 0;
  virtual ssize_t fgetxattr(int fd, const char* name, void* value, size_t size_bytes) = 0;
  virtual int fsetxattr(int fd, const char* name, const void* value, size_t size_bytes) = 0;
  virtual int fremovexattr(int fd, const char* name) = 0;
  // FS_IOC_FSGETXATTR.
  virtual int get_inode_flags(int fd, struct fsxattr* out) = 0;
  // F_OFD_GETLK.
  virtual int get_lock(int fd, struct flock* lock) = 0;
  // sync_file_range(SYNC_FILE_RANGE_WRITE): does not wait and guarantees nothing.
  virtual int start_writeback(int fd) = 0;
  virtual int fdatasync(int fd) = 0;
  virtual int fsync(int fd) = 0;
  // Syncs the whole file system that contains `fd`.
  virtual int syncfs(int fd) = 0;
  virtual int fstatvfs(int fd, struct statvfs* out) = 0;
  virtual int fstatfs(int fd, struct statfs* out) = 0;
  // F_OFD_SETLK: never waits.
  virtual int try_lock(int fd, struct flock* lock) = 0;

  virtual int mkdirat(int dir_fd, const char* path, mode_t mode) = 0;
  virtual int unlinkat(int dir_fd, const char* path, int flags) = 0;
  virtual int linkat(int old_dir_fd, const char* old_path, int new_dir_fd, const char* new_path) = 0;
  virtual int renameat2(int old_dir_fd, const char* old_path, int new_dir_fd, const char* new_path, unsigned flags) = 0;

  // Returns the real implementation, which is valid for the lifetime of the process.
  static PosixFiles& system();
};

}  // namespace ragfs

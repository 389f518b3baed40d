#include "ragfs/base/posix_files.h"

#include <linux/fs.h>
#include <linux/openat2.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <memory>

namespace ragfs {
namespace {

template <typename T>
T or_negated_errno(T result) {
  return result < 0 ? static_cast<T>(-errno) : result;
}

class SystemFiles final : public PosixFiles {
 public:
  bool is_kernel() const override { return true; }
  int openat(int dir_fd, const char* path, int flags, mode_t mode) override {
    return or_negated_errno(::openat(dir_fd, path, flags, mode));
  }
  int openat2(int dir_fd, const char* path, int flags, mode_t mode, uint64_t resolve) override {
    struct open_how how = {};
    how.flags = static_cast<uint64_t>(static_cast<unsigned>(flags));
    how.mode = (flags & O_CREAT) != 0 ? mode : 0;  // unlike openat, openat2 rejects a mode that it does not use
    how.resolve = resolve;
    return static_cast<int>(or_negated_errno(::syscall(SYS_openat2, dir_fd, path, &how, sizeof(how))));
  }
  int close(int fd) override { return or_negated_errno(::close(fd)); }

  ssize_t pread(int fd, void* buffer, size_t size_bytes, off_t offset) override {
    return or_negated_errno(::pread(fd, buffer, size_bytes, offset));
  }
  ssize_t write(int fd, const void* data, size_t size_bytes) override {
    return or_negated_errno(::write(fd, data, size_bytes));
  }
  ssize_t pwrite(int fd, const void* data, size_t size_bytes, off_t offset) override {
    return or_negated_errno(::pwrite(fd, data, size_bytes, offset));
  }
  ssize_t copy_file_range(int fd_in, off_t* offset_in, int fd_out, size_t size_bytes) override {
    return or_negated_errno(::copy_file_range(fd_in, offset_in, fd_out, nullptr, size_bytes, 0));
  }

  // Makes the system call directly. glibc implements fstat() as fstatat(fd, "", AT_EMPTY_PATH), and the kernel's
  // handling of that empty path accounts for a third of the cost of the stat in an uncached read.
  int fstat(int fd, struct stat* out) override {
    return or_negated_errno(static_cast<int>(::syscall(SYS_fstat, fd, out)));
  }
  int fstatat(int dir_fd, const char* path, struct stat* out, int flags) override {
    return or_negated_errno(::fstatat(dir_fd, path, out, flags));
  }
  int statx(int dir_fd, const char* path, int flags, unsigned mask, struct statx* out) override {
    int result = or_negated_errno(::statx(dir_fd, path, flags, mask, out));
    if (result != -EPERM && result != -ENOSYS) return result;
    // Older container runtimes filter statx. Report the fields that identify the file.
    struct stat status = {};
    result = fstatat(dir_fd, path, &status, flags & ~AT_STATX_SYNC_TYPE);
    *out = {};
    out->stx_mask = STATX_INO;
    out->stx_ino = status.st_ino;
    out->stx_dev_major = major(status.st_dev);
    out->stx_dev_minor = minor(status.st_dev);
    return result;
  }
  ssize_t getdents64(int fd, void* buffer, size_t size_bytes) override {
    return or_negated_errno(::syscall(SYS_getdents64, fd, buffer, size_bytes));
  }
  ssize_t readlinkat(int dir_fd, const char* path, char* buffer, size_t size_bytes) override {
    return or_negated_errno(::readlinkat(dir_fd, path, buffer, size_bytes));
  }
  int faccessat(int dir_fd, const char* path, int mode, int flags) override {
    const int result = or_negated_errno(::faccessat(dir_fd, path, mode, flags));
    // glibc uses faccessat2, which older container runtimes filter. The older call checks the real user and group.
    const bool retry =
        result == -EPERM && flags == AT_EACCESS && ::getuid() == ::geteuid() && ::getgid() == ::getegid();
    return retry ? static_cast<int>(or_negated_errno(::syscall(SYS_faccessat, dir_fd, path, mode))) : result;
  }

  int ftruncate(int fd, off_t size_bytes) override { return or_negated_errno(::ftruncate(fd, size_bytes)); }
  int futimens(int fd, const struct timespec times[2]) override { return or_negated_errno(::futimens(fd, times)); }
  int fchmod(int fd, mode_t mode) override { return or_negated_errno(::fchmod(fd, mode)); }
  int fchown(int fd, uid_t user, gid_t group) override { return or_negated_errno(::fchown(fd, user, group)); }
  int fchmodat(int dir_fd, const char* path, mode_t mode) override {
    return or_negated_errno(::fchmodat(dir_fd, path, mode, AT_SYMLINK_NOFOLLOW));
  }
  ssize_t flistxattr(int fd, char* names, size_t size_bytes) override {
    return or_negated_errno(::flistxattr(fd, names, size_bytes));
  }
  ssize_t fgetxattr(int fd, const char* name, void* value, size_t size_bytes) override {
    return or_negated_errno(::fgetxattr(fd, name, value, size_bytes));
  }
  int fsetxattr(int fd, const char* name, const void* value, size_t size_bytes) override {
    return or_negated_errno(::fsetxattr(fd, name, value, size_bytes, 0));
  }
  int fremovexattr(int fd, const char* name) override { return or_negated_errno(::fremovexattr(fd, name)); }
  int get_inode_flags(int fd, struct fsxattr* out) override {
    return or_negated_errno(::ioctl(fd, FS_IOC_FSGETXATTR, out));
  }
  int get_lock(int fd, struct flock* lock) override { return or_negated_errno(::fcntl(fd, F_OFD_GETLK, lock)); }
  int start_writeback(int fd) override { return or_negated_errno(::sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE)); }
  int fdatasync(int fd) override { return or_negated_errno(::fdatasync(fd)); }
  int fsync(int fd) override { return or_negated_errno(::fsync(fd)); }
  int syncfs(int fd) override { return or_negated_errno(::syncfs(fd)); }
  int fstatvfs(int fd, struct statvfs* out) override { return or_negated_errno(::fstatvfs(fd, out)); }
  int fstatfs(int fd, struct statfs* out) override { return or_negated_errno(::fstatfs(fd, out)); }
  int try_lock(int fd, struct flock* lock) override { return or_negated_errno(::fcntl(fd, F_OFD_SETLK, lock)); }

  int mkdirat(int dir_fd, const char* path, mode_t mode) override {
    return or_negated_errno(::mkdirat(dir_fd, path, mode));
  }
  int unlinkat(int dir_fd, const char* path, int flags) override {
    return or_negated_errno(::unlinkat(dir_fd, path, flags));
  }
  int linkat(int old_dir_fd, const char* old_path, int new_dir_fd, const char* new_path) override {
    return or_negated_errno(::linkat(old_dir_fd, old_path, new_dir_fd, new_path, 0));
  }
  int renameat2(int old_dir_fd, const char* old_path, int new_dir_fd, const char* new_path, unsigned flags) override {
    return or_negated_errno(::renameat2(old_dir_fd, old_path, new_dir_fd, new_path, flags));
  }
};

}  // namespace

PosixFiles& PosixFiles::system() {
  static auto& files = *std::make_unique<SystemFiles>().release();  // threads may use it during exit()
  return files;
}

}  // namespace ragfs

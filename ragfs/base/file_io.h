// OwnedFd, and read and write loops on top of PosixFiles.
//
// The loops continue after EINTR and after short transfers. As in PosixFiles, results are byte counts or negated
// errnos; callers convert them with error_from_errno(), adding the path.
// Thread safety: an OwnedFd belongs to one thread at a time; the functions have no state.
#pragma once

#include <cerrno>
#include <string_view>
#include <utility>

#include "ragfs/base/posix_files.h"

namespace ragfs {

class OwnedFd {
 public:
  OwnedFd() = default;
  OwnedFd(PosixFiles& files, int fd) : files_(&files), fd_(fd) {}
  OwnedFd(OwnedFd&& other) noexcept : files_(other.files_), fd_(std::exchange(other.fd_, -1)) {}
  OwnedFd& operator=(OwnedFd&& other) noexcept {
    if (this != &other) {
      close();
      files_ = other.files_;
      fd_ = std::exchange(other.fd_, -1);
    }
    return *this;
  }
  ~OwnedFd() { close(); }

  int get() const { return fd_; }
  explicit operator bool() const { return fd_ >= 0; }
  // Returns 0 or a negated errno. Network file systems report delayed write errors here. EINTR counts as success,
  // because Linux has closed the descriptor anyway.
  int close() {
    if (fd_ < 0) return 0;
    const int result = files_->close(std::exchange(fd_, -1));
    return result == -EINTR ? 0 : result;
  }
  // Transfers ownership of the descriptor to the caller.
  int release() { return std::exchange(fd_, -1); }

 private:
  PosixFiles* files_ = nullptr;
  int fd_ = -1;
};

// Repeats `call` while it returns -EINTR.
template <typename Call>
auto retry_interrupted(Call call) {
  auto result = call();
  while (result == -EINTR) result = call();
  return result;
}

// Reads up to `size_bytes` at `offset`. Returns the number of bytes read, which is smaller only at the end of the file,
// or a negated errno.
ssize_t pread_fully(PosixFiles& files, int fd, char* buffer, size_t size_bytes, off_t offset);

struct WriteProgress {
  int error = 0;       // negated errno; 0 if everything was written
  size_t written = 0;  // bytes written before the error, if any
};
// Write all of `data`, at the descriptor's position or at `offset`.
WriteProgress write_fully(PosixFiles& files, int fd, std::string_view data);
WriteProgress pwrite_fully(PosixFiles& files, int fd, std::string_view data, off_t offset);

}  // namespace ragfs

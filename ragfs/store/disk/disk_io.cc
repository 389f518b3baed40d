#include "ragfs/store/disk/disk_io.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/uio.h>

#include <algorithm>
#include <cerrno>

#include "ragfs/store/disk/bucket_format.h"
#include "ragfs/store/disk/fence_rules.h"  // fence_rule() is true unless a test disables the rule

namespace ragfs {
namespace {
constexpr size_t kMaxTransferBytes = size_t{1} << 30;
}  // namespace

template <typename Call>
auto DiskIo::invoke(DiskOp op, std::string_view name, Call call) -> decltype(call()) {
  decltype(call()) result = -ECANCELED;
  in_flight_.fetch_add(1);
  if (!fence_.fenced() || !fence_rule(FenceRule::kReadsStop)) {
    const HangWatch::Call watched(watch_, clock_);
    result = retry_interrupted(call);
    record_result(op, result, name);
  }
  in_flight_.fetch_sub(1);
  return result;
}

void DiskIo::record_result(DiskOp op, ssize_t result, std::string_view name) {
  if (result >= 0) return;
  errors_[static_cast<size_t>(op)].fetch_add(1, std::memory_order_relaxed);
  fence_.report(op, static_cast<int>(-result), name);
}

// The state of one io_uring read. If the caller times out, the RingPool keeps this object until the kernel completes
// the read. The buffer therefore stays valid, and the HangWatch still sees the call as running. This object refers to
// the DiskIo, so the RingPool must be destroyed before the DiskIo.
class DiskIo::RingRead final : public PendingRead {
 public:
  RingRead(DiskIo& io, std::string_view name, std::shared_ptr<void> keep_alive)
      : io_(io), name_(name), keep_alive_(std::move(keep_alive)), watched_(io.watch_, io.clock_) {}
  void on_late_completion(ssize_t result) override { io_.record_result(DiskOp::read, result, name_); }

 private:
  DiskIo& io_;
  const std::string name_;
  const std::shared_ptr<void> keep_alive_;
  const HangWatch::Call watched_;
};

RingPool::Outcome DiskIo::read_with_ring(RingPool& rings, int fd, char* buffer, unsigned bytes, uint64_t offset,
                                         std::string_view name, std::shared_ptr<void> keep_alive, Deadline deadline,
                                         ssize_t& got) {
  got = -ECANCELED;
  if (fence_.fenced() && fence_rule(FenceRule::kReadsStop)) return RingPool::Outcome::done;
  const auto read = std::make_shared<RingRead>(*this, name, std::move(keep_alive));
  const RingPool::Outcome outcome = rings.read(fd, buffer, bytes, offset, read, deadline, got);
  if (outcome == RingPool::Outcome::done) record_result(DiskOp::read, got, name);
  return outcome;
}

int DiskIo::open_directory(const std::string& path) {
  const int fd = invoke(DiskOp::open, path,
                        [&] { return files_.openat(AT_FDCWD, path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0); });
  if (fd < 0) return fd;
  directory_ = OwnedFd(files_, fd);
  return 0;
}

int DiskIo::open(const std::string& name, int flags, OwnedFd& fd) {
  const int opened = invoke(DiskOp::open, name, [&] {
    return files_.openat(directory_.get(), name.c_str(), flags | O_CLOEXEC | O_NOFOLLOW, 0600);
  });
  // Creating a file directly in the directory fails with ENOENT only if the directory itself was removed. No later
  // write can succeed then, so fence the disk.
  if (opened == -ENOENT && (flags & O_CREAT) != 0 && !name.contains('/')) {
    fence_.fence("directory removed", DiskOp::open, ENOENT);
  }
  if (opened < 0) return opened;
  fd = OwnedFd(files_, opened);
  return 0;
}

ssize_t DiskIo::read(int fd, char* buffer, size_t bytes, uint64_t offset, std::string_view name) {
  size_t done = 0;
  while (done < bytes) {
    const size_t want = std::min(bytes - done, kMaxTransferBytes);
    const ssize_t got = invoke(
        DiskOp::read, name, [&] { return files_.pread(fd, buffer + done, want, static_cast<off_t>(offset + done)); });
    if (got < 0) return got;
    done += static_cast<size_t>(got);
    // Stop at the end of the file. Also stop after a read that ended inside a block, because direct I/O cannot continue
    // at an unaligned offset.
    if (got == 0 || done % kBlockBytes != 0) break;
  }
  return static_cast<ssize_t>(done);
}

ssize_t DiskIo::read_cached(int fd, char* buffer, size_t bytes, uint64_t offset) {
  if (!files_.is_kernel() || fence_.fenced()) return -EAGAIN;
  const iovec part{buffer, bytes};
  const ssize_t got = ::preadv2(fd, &part, 1, static_cast<off_t>(offset), RWF_NOWAIT);
  return got == static_cast<ssize_t>(bytes) ? got : -EAGAIN;
}

int DiskIo::write(int fd, std::string_view data, uint64_t offset, std::string_view name) {
  size_t done = 0;
  while (done < data.size()) {
    const size_t want = std::min(data.size() - done, kMaxTransferBytes);
    const ssize_t written = invoke(DiskOp::write, name, [&] {
      return files_.pwrite(fd, data.data() + done, want, static_cast<off_t>(offset + done));
    });
    if (written < 0) return static_cast<int>(written);
    done += static_cast<size_t>(written);
    // Give up if the write made no progress, or if it stopped inside a block, because direct I/O cannot continue at an
    // unaligned offset. Report such a short write as a full disk.
    if (written == 0 || (done < data.size() && done % kBlockBytes != 0)) return -ENOSPC;
  }
  return 0;
}

int DiskIo::write_and_close(OwnedFd& fd, std::string_view data, std::string_view name) {
  int result = write(fd.get(), data, 0, name);
  if (result == 0) result = invoke(DiskOp::fsync, name, [&] { return files_.fsync(fd.get()); });
  const int closed = close(fd, name);
  return result == 0 ? closed : result;
}

void DiskIo::preallocate(int fd, uint64_t bytes) {
  if (!files_.is_kernel() || fence_.fenced()) return;
  const HangWatch::Call watched(watch_, clock_);
  (void)::fallocate(fd, 0, 0, static_cast<off_t>(bytes));
}

ssize_t DiskIo::append(int fd, std::string_view data, std::string_view name) {
  size_t done = 0;
  while (done < data.size()) {
    const ssize_t written =
        invoke(DiskOp::write, name, [&] { return files_.write(fd, data.data() + done, data.size() - done); });
    if (written < 0) return written;
    if (written == 0) break;
    done += static_cast<size_t>(written);
  }
  return static_cast<ssize_t>(done);
}

int DiskIo::fdatasync(int fd, std::string_view name) {
  return invoke(DiskOp::fdatasync, name, [&] { return files_.fdatasync(fd); });
}

int DiskIo::fsync_directory() {
  return invoke(DiskOp::fsync, ".", [&] { return files_.fsync(directory_.get()); });
}

int DiskIo::rename(const std::string& from, const std::string& to) {
  return invoke(DiskOp::rename, to,
                [&] { return files_.renameat2(directory_.get(), from.c_str(), directory_.get(), to.c_str(), 0); });
}

int DiskIo::unlink(const std::string& name) {
  return invoke(DiskOp::unlink, name, [&] { return files_.unlinkat(directory_.get(), name.c_str(), 0); });
}

// This function avoids invoke(), which skips calls after a fence and retries them after EINTR. A descriptor must be
// closed even after a fence, and close() must never be retried.
int DiskIo::close(OwnedFd& fd, std::string_view name) {
  const int result = fd.close();
  record_result(DiskOp::close, result, name);
  return result;
}

int DiskIo::list(std::vector<std::string>& names) {
  OwnedFd fd;
  if (const int result = open(".", O_RDONLY | O_DIRECTORY, fd); result < 0) return result;
  alignas(8) char buffer[1 << 15];
  while (true) {
    const ssize_t got = invoke(DiskOp::list, ".", [&] { return files_.getdents64(fd.get(), buffer, sizeof buffer); });
    if (got < 0) return static_cast<int>(got);
    if (got == 0) return 0;
    for (ssize_t at = 0; at < got;) {
      const auto* entry = reinterpret_cast<const dirent64*>(buffer + at);
      const std::string_view name(static_cast<const char*>(entry->d_name));
      if (name != "." && name != "..") names.emplace_back(name);
      at += entry->d_reclen;
    }
  }
}

bool DiskIo::exists(const char* name) {
  struct stat found;
  bool present = false;
  const int result = invoke(DiskOp::stat, name, [&] {
    const int status = files_.fstatat(directory_.get(), name, &found, AT_SYMLINK_NOFOLLOW);
    present = status == 0;
    return status == -ENOENT ? 0 : status;
  });
  return result == 0 && present;
}

int DiskIo::size_of(const std::string& name, uint64_t& bytes) {
  struct stat found;
  const int result = invoke(
      DiskOp::stat, name, [&] { return files_.fstatat(directory_.get(), name.c_str(), &found, AT_SYMLINK_NOFOLLOW); });
  if (result == 0) bytes = static_cast<uint64_t>(found.st_size);
  return result;
}

int DiskIo::read_file(const std::string& name, size_t max_bytes, std::string& out) {
  uint64_t size = 0;
  if (const int result = size_of(name, size); result < 0) return result;
  if (size > max_bytes) return -EFBIG;
  OwnedFd fd;
  if (const int result = open(name, O_RDONLY, fd); result < 0) return result;
  out.resize(size);
  const ssize_t got = read(fd.get(), out.data(), size, 0, name);
  if (got < 0) return static_cast<int>(got);
  out.resize(static_cast<size_t>(got));
  return 0;
}

int DiskIo::free_bytes(uint64_t& bytes) {
  struct statvfs found;
  const int result = invoke(DiskOp::stat, "statvfs", [&] { return files_.fstatvfs(directory_.get(), &found); });
  if (result == 0) bytes = uint64_t{found.f_bavail} * found.f_frsize;
  return result;
}

// This function avoids invoke(), which counts every failure as a disk error and skips calls after a fence. A lock
// conflict is not a disk error, and unlocking must work even after a fence.
int DiskIo::set_lock(int fd, short type) {
  struct flock lock = {};
  lock.l_type = type;
  lock.l_whence = SEEK_SET;
  return retry_interrupted([&] { return files_.try_lock(fd, &lock); });
}

// This function avoids invoke(), because a lock conflict is not a disk error, and unlocking must work after a fence.
int DiskIo::set_directory_lock(int fd, int operation) {
  return retry_interrupted([&] { return ::flock(fd, operation | LOCK_NB) == 0 ? 0 : -errno; });
}

int DiskIo::replace_file(const std::string& name, const std::string& temporary, std::string_view data) {
  OwnedFd fd;
  int result = open(temporary, O_WRONLY | O_CREAT | O_TRUNC, fd);
  if (result < 0) return result;
  result = write_and_close(fd, data, temporary);
  if (result == 0) result = rename(temporary, name);
  if (result == 0) result = fsync_directory();
  if (result < 0) unlink(temporary);
  return result;
}

}  // namespace ragfs

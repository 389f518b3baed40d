// DiskIo: the system calls that the disk tier makes on its directory.
//
// Each running call is registered with the HangWatch, which detects a hung disk by the age of the calls. Failures are
// counted and reported to the DiskFence, which decides whether the disk has failed, and then fences it (takes it out of
// service). After a fence, calls return -ECANCELED without reaching the device.
//
// File names are relative to the directory. A method that takes a descriptor uses `name` only for logging. Methods
// return 0 or a byte count on success, and a negated errno on failure. A short transfer is not reported as a disk
// error.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/file_io.h"
#include "ragfs/store/disk/disk_fence.h"
#include "ragfs/store/disk/hang_watch.h"
#include "ragfs/store/disk/ring_pool.h"

namespace ragfs {

class DiskIo {
 public:
  DiskIo(PosixFiles& files, DiskFence& fence, HangWatch& watch, const Clock& clock)
      : files_(files), fence_(fence), watch_(watch), clock_(clock) {}

  int open_directory(const std::string& path);
  // After a fence, closes the directory descriptor. Returns false while calls are in flight; the caller retries later.
  bool close_directory() {
    // invoke() increments `in_flight_`, and then tests whether the disk is fenced. If the counter is 0 here, every
    // later call must see the fence, so that it does not use the descriptor that is closed below. fetch_add(0)
    // guarantees that, because a read-modify-write, unlike a load, synchronizes with the later increments.
    if (in_flight_.fetch_add(0) != 0) return false;
    directory_.close();
    return true;
  }

  int open(const std::string& name, int flags, OwnedFd& fd);
  ssize_t read(int fd, char* buffer, size_t bytes, uint64_t offset, std::string_view name);
  // Reads from the page cache without blocking. Returns -EAGAIN unless all bytes are in the page cache. It calls the
  // kernel directly, and not through PosixFiles.
  ssize_t read_cached(int fd, char* buffer, size_t bytes, uint64_t offset);
  // Reads with io_uring. `keep_alive` must own the buffer and the descriptor, because the read may continue after a
  // timeout. If the outcome is `done`, `got` is the number of bytes read or a negated errno.
  RingPool::Outcome read_with_ring(RingPool& rings, int fd, char* buffer, unsigned bytes, uint64_t offset,
                                   std::string_view name, std::shared_ptr<void> keep_alive, Deadline deadline,
                                   ssize_t& got);
  // True if PosixFiles uses real kernel descriptors, and is not a test's replacement. Only then may a descriptor be
  // passed directly to the kernel, as read_cached() and read_with_ring() do.
  bool is_kernel() const { return files_.is_kernel(); }
  // Returns 0 if all of `data` was written. If a short write cannot be continued, returns -ENOSPC, because a full
  // disk is the usual cause of a short write.
  int write(int fd, std::string_view data, uint64_t offset, std::string_view name);
  // Writes `data` to the empty file `fd` and syncs it. Closes `fd` even after an error.
  int write_and_close(OwnedFd& fd, std::string_view data, std::string_view name);
  // Calls fallocate() to speed up the writes to a new file. Its errors are ignored, because the following writes will
  // report any real problem.
  void preallocate(int fd, uint64_t bytes);
  // Appends `data` to the file `fd`, which must have been opened with O_APPEND.
  ssize_t append(int fd, std::string_view data, std::string_view name);
  int fdatasync(int fd, std::string_view name);
  int fsync_directory();
  int rename(const std::string& from, const std::string& to);
  int unlink(const std::string& name);
  int close(OwnedFd& fd, std::string_view name);
  // Lists all names except "." and "..".
  int list(std::vector<std::string>& names);
  // Reads a whole file. Returns -EFBIG if it is larger than `max_bytes`.
  int read_file(const std::string& name, size_t max_bytes, std::string& out);
  int size_of(const std::string& name, uint64_t& bytes);
  // Returns true if the file exists, and false if it is missing or the call fails. A missing file is not counted or
  // reported as a disk error.
  bool exists(const char* name);
  // Free space available to unprivileged users.
  int free_bytes(uint64_t& bytes);
  // Sets the whole file's F_OFD_SETLK lock to `type` (F_WRLCK or F_UNLCK), without waiting.
  int set_lock(int fd, short type);
  // Calls flock() with `operation` (LOCK_EX or LOCK_UN) on the directory `fd`, without waiting. Bypasses PosixFiles.
  int set_directory_lock(int fd, int operation);
  // Atomically and durably replaces the file `name` with `data`. It writes the file `temporary`, and then renames it.
  int replace_file(const std::string& name, const std::string& temporary, std::string_view data);

  uint64_t errors(DiskOp op) const { return errors_[static_cast<size_t>(op)].load(std::memory_order_relaxed); }

 private:
  class RingRead;
  void record_result(DiskOp op, ssize_t result, std::string_view name);
  // Runs `call` unless the directory is fenced, with hang detection and error reporting.
  template <typename Call>
  auto invoke(DiskOp op, std::string_view name, Call call) -> decltype(call());

  PosixFiles& files_;
  DiskFence& fence_;
  HangWatch& watch_;
  const Clock& clock_;
  OwnedFd directory_;
  std::array<std::atomic<uint64_t>, kDiskOpCount> errors_{};
  std::atomic<int> in_flight_{0};
};

}  // namespace ragfs

// DiskFence: decides from I/O errors whether a disk has failed, and then "fences" it: fenced() becomes true, and the
// disk tier stops using the disk. A fence is final for this object.
//
// Every failed system call is passed to report(), which makes no system call and does not wait for a check. Depending
// on errno_class(), an error is ignored, fences immediately, or triggers a check.
//
// The check calls fstat() on a directory descriptor opened at startup, or on the path if there is no descriptor. If the
// failed call could modify the file system, the check calls syncfs() first. Only the result of fstat() counts:
// - syncfs() is called for its side effect. When a device fails, XFS returns the first EIO before it shuts down.
//   syncfs() forces a journal write, which causes the shutdown, and fstat() then fails with EIO.
// - The result of syncfs() is ignored, because a single bad block on a healthy disk also makes it fail once.
//
//   healthy --report(fence_now)-------------------------------> fenced
//      |  ^--- check passed (logged) ---.                          ^
//      '--report(check)--> checking ----+--- fstat failed ---------'
//                             ^  | further errors are counted and queue one more check
//                             '--'
//
// Other detectors of failures (DiskProber, DiskMonitor) call fence() directly. So does a drain, with which an operator
// takes a healthy disk out of service.
//
// Checks run on a dedicated thread, because they can hang. syncfs() runs at most once per `syncfs_interval_ms`. If a
// check must skip syncfs() for that reason, the check is repeated when the interval ends. After a fence,
// DiskShard::tick() releases the disk's index, queue and descriptors.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/base/file_io.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/clock.h"
#include "ragfs/store/disk/disk_op.h"

namespace ragfs {

// Writes one log line. It is called from background threads with no lock held. A thread that was blocked on a hung disk
// may call it after the tier is destroyed, so the function must own everything that it uses.
using StoreLog = std::function<void(std::string_view line)>;

inline void store_log(const StoreLog& log, std::string_view line) {
  if (log) log(line);
}

struct FenceReason {
  // The reason that is given when an operator takes a healthy disk out of service (a drain). That is no failure, so
  // fence() does not log it.
  static constexpr std::string_view kDrained = "drained";

  // Why the disk was fenced, for example "errno", "check" or kDrained. It is empty if the disk is not fenced.
  std::string reason;
  DiskOp op = DiskOp::open;
  int sys_errno = 0;
};

struct FenceStats {
  uint64_t checks = 0;
  uint64_t check_ns = 0;
  uint64_t syncfs_calls = 0;
  uint64_t syncfs_deferred = 0;  // syncfs calls that the rate limit has postponed
  uint64_t checks_skipped = 0;   // errors reported while a health check of the disk was already running
  uint64_t checks_passed = 0;    // health checks that found the disk working
  // The time from the first I/O error until the disk was fenced, or 0 if it is not fenced. An error does not count if a
  // health check found the disk working after it.
  int64_t fenced_after_ns = 0;
};

class DiskFence {
 public:
  struct Config {
    std::string directory;
    int64_t syncfs_interval_ms = 10'000;
    const Clock* clock = &Clock::system();
    StoreLog log;
    std::function<void()> on_fence;  // called at the fence, at most once; must not block
  };

  // Opens a descriptor of the cache directory, on which the disk's health checks call fstat(). If the open fails, the
  // checks use the directory's path instead.
  DiskFence(PosixFiles& files, Config config);
  // Waits for a running health check of the disk, even if that check hangs.
  ~DiskFence();
  DiskFence(const DiskFence&) = delete;
  DiskFence& operator=(const DiskFence&) = delete;

  bool fenced() const noexcept { return fenced_.load(std::memory_order_acquire); }
  // Reports a failed system call. `path` is used for logging only.
  void report(DiskOp op, int sys_errno, std::string_view path);
  // Takes the disk out of service at once, without first checking its health. Idempotent.
  void fence(std::string_view reason, DiskOp op, int sys_errno);
  // Returns the monotonic start time of the running health check of the disk, or 0 if no check is running. The caller
  // uses it to detect a check that hangs.
  int64_t check_began_ns() const noexcept { return check_began_ns_.load(std::memory_order_relaxed); }
  // Waits until no health check of the disk is running or requested. It does not wait for a check that the rate limit
  // of syncfs has postponed. Returns false on timeout.
  bool wait_idle(Deadline deadline);
  // After a fence, closes the directory descriptor so that the file system can be unmounted. Returns false if it stays
  // open because a running health check still uses it.
  bool release_handle();

  FenceReason reason() const;
  FenceStats stats() const;
  const std::string& directory() const { return config_.directory; }

 private:
  struct CheckRequest {
    bool due = false;
    // The failed call was of a kind that can modify the file system, so the health check must call syncfs first.
    bool write_kind = false;
    DiskOp op = DiskOp::open;
    int sys_errno = 0;
    std::string path;
  };

  void run();
  // Waits for the next request to check the disk's health, takes it, and sets `checking_`. Returns nullopt once the
  // destructor has begun.
  std::optional<CheckRequest> wait_for_request() RAGFS_EXCLUDES(mutex_);
  void check(const CheckRequest& pending);
  int directory_fd() const RAGFS_EXCLUDES(mutex_);  // -1 if there is no descriptor
  // Calls stat on the directory. Returns 0 or a positive errno.
  int stat_directory();
  // Returns true if syncfs may be called now. If the rate limit forbids the call, stores `pending` in deferred_ and
  // returns false. Also returns false if the directory has no open descriptor, because syncfs needs one.
  bool acquire_sync_slot(const CheckRequest& pending) RAGFS_EXCLUDES(mutex_);

  PosixFiles& files_;
  const Config config_;
  std::atomic<bool> fenced_{false};
  std::atomic<int64_t> check_began_ns_{0};
  mutable Mutex mutex_;
  CondVar changed_;
  OwnedFd handle_ RAGFS_GUARDED_BY(mutex_);
  CheckRequest pending_ RAGFS_GUARDED_BY(mutex_);
  bool checking_ RAGFS_GUARDED_BY(mutex_) = false;
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
  int64_t next_sync_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  // syncfs may run only once per interval. If a health check of the disk had to skip syncfs for that reason, its
  // request is stored here, and the check is repeated at next_sync_ns_.
  CheckRequest deferred_ RAGFS_GUARDED_BY(mutex_);
  // The monotonic time of the first I/O error since a health check last found the disk working; 0 = no such error.
  int64_t first_failure_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  FenceReason reason_ RAGFS_GUARDED_BY(mutex_);
  FenceStats stats_ RAGFS_GUARDED_BY(mutex_);
  int64_t next_log_ns_ = 0;  // used only by checker_
  // Runs the health checks of the disk. The thread exists for the lifetime of this object, so that a check is possible
  // even when the process cannot start another thread.
  Thread checker_;
};

}  // namespace ragfs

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
// Other detectors (DiskProber, DiskMonitor) and a drain call fence() directly.
//
// Checks run on a dedicated thread because they can hang. syncfs() is rate limited; a deferred call is made when the
// interval ends. DiskShard::tick() releases resources after a fence.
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

// Writes one log line. Called from background threads with no lock held. A thread that was blocked on a hung disk may
// call it after the tier is destroyed, so the function must own everything it uses.
using StoreLog = std::function<void(std::string_view line)>;

inline void store_log(const StoreLog& log, std::string_view line) {
  if (log) log(line);
}

struct FenceReason {
  static constexpr std::string_view kDrained = "drained";  // not a failure, so it is not logged as a fence

  std::string reason;  // for example "errno", "check" or kDrained; empty if not fenced
  DiskOp op = DiskOp::open;
  int sys_errno = 0;
};

struct FenceStats {
  uint64_t checks = 0;
  uint64_t check_ns = 0;
  uint64_t syncfs_calls = 0;
  uint64_t syncfs_deferred = 0;  // delayed by the rate limit
  uint64_t checks_skipped = 0;   // errors reported while a check was running
  uint64_t checks_passed = 0;    // checks that did not fence
  int64_t fenced_after_ns = 0;   // time from the first error after the last passed check to the fence; 0 if not fenced
};

class DiskFence {
 public:
  struct Config {
    std::string directory;
    int64_t syncfs_interval_ms = 10'000;
    const Clock* clock = &Clock::system();
    StoreLog log;
    std::function<void()> on_fence;  // called at most once; must not block
  };

  // Opens the directory. If that fails, checks use its path instead.
  DiskFence(PosixFiles& files, Config config);
  // Waits for a running check, even if it hangs.
  ~DiskFence();
  DiskFence(const DiskFence&) = delete;
  DiskFence& operator=(const DiskFence&) = delete;

  bool fenced() const noexcept { return fenced_.load(std::memory_order_acquire); }
  // Reports a failed system call. `path` is used for logging only.
  void report(DiskOp op, int sys_errno, std::string_view path);
  // Fences the directory without a check. Idempotent.
  void fence(std::string_view reason, DiskOp op, int sys_errno);
  // Monotonic start time of the running check, or 0 if none is running. Used for hang detection.
  int64_t check_began_ns() const noexcept { return check_began_ns_.load(std::memory_order_relaxed); }
  // Waits until no check is running or due, ignoring a deferred syncfs. Returns false on timeout.
  bool wait_idle(Deadline deadline);
  // After a fence, closes the directory descriptor so that the file system can be unmounted. Returns false if
  // it stays open because a check is running.
  bool release_handle();

  FenceReason reason() const;
  FenceStats stats() const;
  const std::string& directory() const { return config_.directory; }

 private:
  struct CheckRequest {
    bool due = false;
    bool write_kind = false;  // a failed call could modify the file system, so the check needs syncfs
    DiskOp op = DiskOp::open;
    int sys_errno = 0;
    std::string path;
  };

  void run();
  // Takes the next request and sets `checking_`. Returns nullopt once the destructor has begun.
  std::optional<CheckRequest> wait_for_request() RAGFS_EXCLUDES(mutex_);
  void check(const CheckRequest& pending);
  int directory_fd() const RAGFS_EXCLUDES(mutex_);  // -1 if there is no descriptor
  // Returns 0 or an errno.
  int stat_directory();
  // Returns true if syncfs may be called now. If the rate limit forbids it, defers the request. Also returns false if
  // there is no descriptor, which syncfs needs.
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
  CheckRequest deferred_ RAGFS_GUARDED_BY(mutex_);         // waits for the syncfs rate limit
  int64_t first_failure_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // since the last check that passed
  FenceReason reason_ RAGFS_GUARDED_BY(mutex_);
  FenceStats stats_ RAGFS_GUARDED_BY(mutex_);
  int64_t next_log_ns_ = 0;  // used only by checker_
  Thread checker_;           // permanent, so that a check never depends on starting a thread
};

}  // namespace ragfs

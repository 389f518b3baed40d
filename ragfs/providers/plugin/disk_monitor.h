// DiskMonitor: detects the failure of the directory to which Mooncake, in the host process, offloads objects.
//
// The engine does not report the errno of a failed call. Mooncake clients on other machines also read objects from this
// disk, and this process does not see their errors. So the monitor tests the disk itself. A check is a stat() of the
// directory, and runs every 100 ms. Every 500 ms, a check includes a probe, which writes a file and reads it back
// (probe_disk()). DiskFence classifies the errors of both. A file system that is too full for offloading, even
// without Mooncake's files, also counts as failed.
//
// A monitor locks the directory with flock() before it writes there, so that only one storage node uses it. The lock is
// on the directory itself, because a cleaning job could delete a lock file.
//
// The checks end at the first failure, but the lock is held until stop(). A monitor cannot be restarted; OffloadDisk
// starts a new one when the disk is attached again. The operator cannot unmount the file system until closed() is true.
//
// All disk I/O runs on a detached thread that shares ownership of the monitor, because a hung disk can block it
// indefinitely.
// Thread safety: all methods may be called from any thread. None of them accesses the disk.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/base/callback_slot.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sync.h"
#include "ragfs/error.h"
#include "ragfs/store/disk/disk_fence.h"
#include "ragfs/store/disk/mount_check.h"

namespace ragfs::engine {

class DiskMonitor {
 public:
  struct Config {
    std::string directory;
    std::shared_ptr<MountCheck> mount_check;
    // The disk returns to service and must start empty. After the first probe, the monitor deletes Mooncake's
    // files and the file DRAIN (see found_drain_file()).
    bool attach = false;
    int64_t hang_timeout_ms = 0;  // a check that takes longer counts as a failure
    StoreLog log;
  };

  struct Usage {
    uint64_t objects = 0;
    uint64_t bytes = 0;               // allocated by the file system
    uint64_t max_bytes = UINT64_MAX;  // that the file system had room for at the last complete count
  };

  // `changed` is called after a failure and after the descriptors are closed, but not after unwatch() has returned.
  static std::shared_ptr<DiskMonitor> start(Config config, std::function<void()> changed);
  explicit DiskMonitor(Config config) : config_(std::move(config)) {}  // for start()

  // Waits for the mount check and the first probe. Errors: config (the directory is missing or not writable);
  // would_block (another monitor has locked it); unavailable (the disk is not mounted, is full or has failed); timeout.
  Result<void> wait_until_open(Deadline deadline);
  // Runs the next check early, for example after a read error. It includes a probe only if none has run recently.
  void check_soon();
  // Why the disk must be fenced, or nullopt. The caller must poll this to detect a hang, because a blocked thread
  // cannot call `changed`.
  std::optional<FenceReason> failure() const;
  FenceStats stats() const;
  // The latest complete count of Mooncake's files, or the running one if that is higher. Counting takes a second for
  // every 2,500 files, and then pauses four times as long.
  Usage usage() const;
  // The file DRAIN keeps the directory out of service across restarts, as in the embedded provider.
  bool found_drain_file() const { return found_drain_file_.load(); }
  // Makes the thread create that file, before its next check or its exit. Does not wait.
  void create_drain_file_soon();
  // Makes the thread close its descriptors and exit. Does not wait.
  void stop();
  bool wait_until_closed(Deadline deadline) { return closed_.wait_until(deadline); }
  bool closed() const { return closed_.is_set(); }
  // Removes the `changed` callback. Call it before destroying the callback's target, which the thread may outlive.
  void unwatch() { changed_callback_.set({}); }

 private:
  class Directory;
  void run();
  void create_requested_drain_file(Directory& directory);
  void finish_opening(Result<void> result);
  // Waits until the next check is due, and returns whether check_soon() was called. Returns nullopt after stop().
  std::optional<bool> wait_for_next_check(const FenceStats& stats);
  // Returns false after stop().
  bool pause_until(Deadline time);
  void fail_with(FenceReason reason);

  const Config config_;
  CallbackSlot changed_callback_;
  OneShotEvent closed_;
  std::atomic<bool> found_drain_file_{false};
  std::atomic<bool> create_drain_file_{false};
  mutable Mutex mutex_;
  CondVar changed_;
  std::optional<Result<void>> opened_ RAGFS_GUARDED_BY(mutex_);
  std::optional<FenceReason> failure_ RAGFS_GUARDED_BY(mutex_);
  Usage usage_ RAGFS_GUARDED_BY(mutex_);
  FenceStats stats_ RAGFS_GUARDED_BY(mutex_);
  // The time at which the running check counts as hung. Deadline::never() while no check is running.
  Deadline hung_at_ RAGFS_GUARDED_BY(mutex_);
  bool check_requested_ RAGFS_GUARDED_BY(mutex_) = false;
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
};

}  // namespace ragfs::engine

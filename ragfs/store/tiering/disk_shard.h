// DiskShard: one disk of a SecondTier: its DiskTier, its index and offload queue, and the thread that writes buckets.
//
// If the directory cannot be opened, the shard has no disk: every lookup misses and reason() explains why. The writer
// thread closes the disk and holds a reference to the shard, so close() can return at its deadline even if the disk
// hangs.
//
// A drain takes the disk out of service, so that an operator can unmount it. It starts with drain(), or when a file
// named DRAIN appears in the directory. The shard stops accepting objects, and the writer thread does the rest:
// 1. It creates the DRAIN file, which keeps later runs from using the directory.
// 2. It waits for the grace period given to drain(). Reads are still served, and each hit is marked for promotion, so
//    that the objects in use stay cached in memory after the drain.
// 3. It fences and closes the disk.
// A shard never returns to service; ShardSet replaces it.
// The state says what has been asked of the shard. Only enter() changes it:
//
//   open():   absent -> open, found_drained or found_in_use; after any other error, it stays absent
//   drain():  open -> draining, closing -> draining_and_closing
//   close():  open -> closing, draining -> draining_and_closing
//
// The state stays when that work is complete; wait_released() reports the end of a drain. The disk's health is
// independent of it: DiskState (disk_status.h) is serving, recovering, suspended (a system call hangs) or fenced.
//
// Thread-safety: tick() is called by one thread and close() once; all other methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/base/backoff.h"
#include "ragfs/base/callback_slot.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/provider.h"
#include "ragfs/store/disk/disk_tier.h"
#include "ragfs/store/disk/mount_check.h"
#include "ragfs/store/index/change_tracker.h"
#include "ragfs/store/index/offload_queue.h"

namespace ragfs {

enum class OffloadCounter : uint8_t {
  queued,
  shed,        // the queue was full
  changed,     // the key was put or erased during the transfer
  too_large,   // larger than a bucket
  skipped,     // the disk is draining, fenced, suspended or absent
  queue_hits,  // reads served from the queue
  written,
  write_dropped,  // dropped after a failed write
  expired,        // not written within the task timeout
  released,       // discarded after a fence
  late_removals,  // deletes that returned before their tombstone was written; see DiskTier::erase()
};
inline constexpr size_t kOffloadCounterCount = static_cast<size_t>(OffloadCounter::late_removals) + 1;
std::string_view offload_counter_name(OffloadCounter counter);

class DiskShard {
 public:
  struct Config {
    DiskTierConfig disk;
    uint64_t queue_bytes = uint64_t{64} << 20;
    size_t queue_records = 65'536;
    int64_t flush_ms = 2'000;          // maximum wait for a bucket to fill
    int64_t task_timeout_ms = 60'000;  // a queued object is dropped after flush_ms plus this time
    int64_t removal_wait_ms = 5;       // maximum wait for a tombstone write; see DiskTier::erase()
    bool is_retry = false;             // it has been logged that another process uses the directory
  };
  // State shared by all shards. Reference counted because a blocked thread may outlive the SecondTier.
  struct Shared {
    Shared(StoreLog log_in, std::string state_dir) : log(std::move(log_in)), mounts(std::move(state_dir)) {}

    ChangeTracker changes;
    const StoreLog log;
    MountCheck mounts;
    CallbackSlot wake_control_thread;
  };

  // Gives up at the deadline, or earlier if the disk does not respond. The attempt then continues in the background
  // until wait_released() is true. An attach that succeeds that late leaves the disk empty and drained.
  static std::shared_ptr<DiskShard> open(Config config, std::shared_ptr<Shared> shared, PosixFiles& files,
                                         Deadline deadline);
  ~DiskShard();
  DiskShard(const DiskShard&) = delete;
  DiskShard& operator=(const DiskShard&) = delete;

  // Returns nullptr if the directory could not be opened.
  DiskTier* disk() const { return disk_.get(); }
  // True if the disk accepts new objects: it is serving or recovering, and not being drained.
  bool usable() const;
  // Why the directory could not be opened; empty if it was.
  const std::string& reason() const { return reason_; }
  // True if another process had locked the directory.
  bool found_in_use() const { return state_ == ShardState::found_in_use; }
  const std::string& directory() const { return config_.disk.directory; }
  ProviderDisk describe() const;

  std::optional<DiskHit> get(std::string_view key, uint64_t hash, Deadline deadline);
  // A cheap check before copying a value. Returns true, and counts the reason, if offer() would be pointless.
  bool should_skip(uint64_t hash, uint64_t bytes);
  // Queues a record and assigns its generation, unless its key has changed since `ticket` (ChangeTracker::now()).
  OffloadQueue::Offer offer(DiskRecord record, uint64_t ticket);
  // Deletes the hash from the queue and the disk. Call it between ChangeTracker::begin() and end().
  void invalidate(uint64_t hash, Deadline deadline);

  // Physically removes the keys that start with one of `prefixes`. Returns the number of live records removed.
  Result<uint64_t> purge(std::span<const std::string> prefixes, Deadline deadline);

  // Starts a drain (see above), or shortens its grace period. Does not block.
  void drain(int64_t grace_ms);
  // Waits until a drain, or an open() that failed, has closed all descriptors. Returns false on timeout.
  bool wait_released(Deadline deadline) { return released_.wait_until(deadline); }

  // Called by SecondTier's control thread. Detects hangs, expires queued objects, and releases resources after a fence.
  void tick();
  // Flushes the queue, closes the disk and stops the writer. After a timeout, the writer finishes in the background.
  void close(Deadline deadline);

  OffloadQueue& queue() { return queue_; }
  const OffloadQueue& queue() const { return queue_; }
  uint64_t count(OffloadCounter counter) const { return counters_[static_cast<size_t>(counter)].load(); }

 private:
  enum class ShardState : uint8_t {
    absent,         // no disk
    found_drained,  // no disk, because the directory has a DRAIN file
    found_in_use,   // no disk, because another process has locked the directory
    open,
    draining,
    closing,               // the writer flushes the queue
    draining_and_closing,  // the drain ends without its grace period
  };

  DiskShard(Config config, std::shared_ptr<Shared> shared);
  Result<std::unique_ptr<DiskTier>> open_disk(PosixFiles& files);
  // Runs open_disk() on a detached thread, so that the caller can time out if the disk hangs. `self` is this shard; the
  // thread holds it because it may outlive the caller.
  Result<std::unique_ptr<DiskTier>> open_disk_on_thread(std::shared_ptr<DiskShard> self, PosixFiles& files,
                                                        Deadline deadline);
  bool may_enter(ShardState next) const;
  void enter(ShardState next) RAGFS_REQUIRES(mutex_);
  bool is_draining() const;
  bool is_closing() const;
  void write_loop();
  void finish_drain();
  void log_not_used() const;
  void log_drain_not_saved(const Error& error) const;
  void fence_as_drained() { disk_->fence().fence(FenceReason::kDrained, DiskOp::stat, 0); }
  void write(const std::vector<DiskRecord>& batch);
  void back_off();  // pauses the writer after a failed write
  void expire_tasks();
  void probe_periodically();
  void add(OffloadCounter counter, uint64_t by = 1) { counters_[static_cast<size_t>(counter)].fetch_add(by); }

  const Config config_;
  const std::shared_ptr<Shared> shared_;
  const std::shared_ptr<DiskIndex> index_ = std::make_shared<DiskIndex>();  // shared with disk_
  OffloadQueue queue_;
  std::unique_ptr<DiskTier> disk_;
  std::string reason_;
  std::array<std::atomic<uint64_t>, kOffloadCounterCount> counters_{};
  bool queue_released_ = false;                         // used only by the control thread
  int64_t next_expiry_ns_ = 0;                          // used only by the control thread
  int64_t next_probe_ns_;                               // used only by the control thread
  Backoff backoff_{/*first_ms=*/50, /*max_ms=*/5'000};  // used only by the writer
  Mutex mutex_;
  CondVar changed_;
  Deadline close_deadline_ RAGFS_GUARDED_BY(mutex_);
  Deadline grace_end_ RAGFS_GUARDED_BY(mutex_);
  std::atomic<ShardState> state_{ShardState::absent};  // written under mutex_
  OneShotEvent writer_finished_;
  OneShotEvent released_;
  Thread writer_;
};

}  // namespace ragfs

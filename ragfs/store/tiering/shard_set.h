// ShardSet: the current DiskShard of each configured directory. Assigns keys to them, and drains and attaches disks.
//
// Keys are assigned by rendezvous hashing on the directory path. The keys of a disk that is out of service are not
// reassigned, so the other disks cannot hold stale records of them when it returns.
//
// attach() replaces a shard with a new, empty one. A put or erase that races with it may delete its key from the old
// shard only. That is safe: the new shard gets objects only through DiskShard::offer(), which rejects a key that is
// being changed (change_tracker.h).
//
// Thread-safety: tick() is called by one thread and close() once; all other methods may be called from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>
#include <vector>

#include "ragfs/store/tiering/disk_shard.h"
#include "ragfs/store/tiering/shard_metrics.h"

namespace ragfs {

class ShardSet {
 public:
  // Opens all directories. An unusable directory is logged and gets a shard without a disk, which stores nothing.
  ShardSet(std::vector<DiskShard::Config> configs, std::shared_ptr<DiskShard::Shared> shared, PosixFiles& files);

  // Never returns nullptr, but the shard may be out of service.
  std::shared_ptr<DiskShard> for_key(uint64_t hash) const;
  std::vector<std::shared_ptr<DiskShard>> all() const;

  // These three implement CacheProvider::disks(), drain_disk() and attach_disk().
  std::vector<ProviderDisk> describe() const;
  // Tests all usable disks in parallel, and waits for the results; see CacheProvider::test_disks().
  void probe(Deadline deadline) const;
  Result<void> drain(std::string_view directory, int64_t grace_ms, Deadline deadline);
  Result<void> attach(std::string_view directory, Deadline deadline);

  // The counters include those of replaced shards, so they never decrease.
  std::vector<ProviderMetric> metrics() const;
  // Call DiskShard::tick() and DiskShard::close() for all shards. tick() also retries directories that were in use.
  void tick();
  void close(Deadline deadline);

 private:
  struct Slot {
    explicit Slot(DiskShard::Config config_in);
    std::shared_ptr<DiskShard> shard() const;
    // The shards that may have descriptors on the disk: `current`, then `failed_attaches`. Empty during an attach.
    std::vector<std::shared_ptr<DiskShard>> users() const;

    const DiskShard::Config config;
    const uint64_t path_hash;
    mutable Mutex mutex;  // separate from mutex_, so that requests do not wait for metrics()
    std::shared_ptr<DiskShard> current RAGFS_GUARDED_BY(mutex);
    bool attaching RAGFS_GUARDED_BY(mutex) = false;
    // An attach that has timed out keeps its descriptors until the disk responds.
    std::vector<std::shared_ptr<DiskShard>> failed_attaches RAGFS_GUARDED_BY(mutex);
  };

  Result<Slot*> find(std::string_view directory) const;
  // Replaces the slot's shard if it is fenced or has no disk. Does nothing if the shard is usable.
  // Errors: would_block (draining or suspended), unavailable (the disk cannot be opened, or the set is closed).
  Result<void> reopen(Slot& slot, Deadline deadline);
  // Opens the slot's directory if the process that used it has released it. Its objects are kept: the cache validates
  // each one, and OpenViking's library gives its keys a new salt when a disk is missing at the start.
  void take_over(Slot& slot);
  // Returns false if the set is closed.
  bool replace(Slot& slot, std::shared_ptr<DiskShard> shard);

  const std::shared_ptr<DiskShard::Shared> shared_;
  PosixFiles& files_;
  std::vector<std::unique_ptr<Slot>> slots_;      // constant after construction
  Deadline next_take_over_ = Deadline::in_ms(0);  // used only by tick()
  mutable Mutex mutex_;                           // taken before a Slot's
  bool closed_ RAGFS_GUARDED_BY(mutex_) = false;
  std::vector<ProviderMetric> replaced_counters_ RAGFS_GUARDED_BY(mutex_);
  // Replaced shards whose descriptors may still be open, because a call on their disk hangs.
  std::vector<std::shared_ptr<DiskShard>> replaced_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs

// SecondTier: extends a MemoryTier with local disks. Evicted objects are written to disk, and memory misses are looked
// up there.
//
// Evicted objects wait in a bounded queue per disk. Objects with repeated disk hits are promoted back to memory.
// A disk failure causes misses, never errors.
//
// Every put and erase runs inside a ChangeGuard, which deletes the key from disk and invalidates copies in transit
// between the tiers. Each copy carries a ticket: the value of ChangeTracker::now() from before the object was read. The
// destination discards the copy if the key has been put or erased since then (store/index/change_tracker.h). A get that
// starts after a put or erase has returned therefore never sees an older value.
//
// ShardSet assigns keys to disks, and drains and attaches disks. A background control thread calls DiskShard::tick()
// periodically, which detects hung disks and drops objects that have been queued for too long.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/store/memory/memory_tier.h"
#include "ragfs/store/tiering/shard_set.h"

namespace ragfs {

struct SecondTierConfig {
  static constexpr size_t kMaxDirectories = 16;

  std::vector<DiskTierConfig> disks;          // 1 to 16 directories
  uint32_t promote_hits = 2;                  // disk hits before promotion to memory; 0 = never
  uint64_t queue_bytes = uint64_t{64} << 20;  // offload queue limit per directory
  size_t queue_records = 65'536;              // the same limit, in objects
  int64_t flush_ms = 2'000;                   // maximum wait for a bucket to fill
  int64_t task_timeout_ms = 60'000;           // a queued object is dropped after flush_ms plus this time
  int64_t read_timeout_ms = 1'000;            // a slower disk read is a miss
  int64_t removal_wait_ms = 5;                // maximum wait for a tombstone write; see DiskTier::erase()
  std::string state_dir;                      // records the mount points of the disks (mount_check.h); may be empty
  const Clock* clock = &Clock::system();      // must outlive the tier

  // Errors: config; the message names the field, its value and the allowed range.
  Result<void> validate() const;
};

class SecondTier final : public EvictionSink {
 public:
  // Opens all directories. An unusable directory is logged and skipped. Errors: config.
  static Result<std::unique_ptr<SecondTier>> open(SecondTierConfig config, StoreLog log,
                                                  PosixFiles& files = PosixFiles::system());
  ~SecondTier() override;
  SecondTier(const SecondTier&) = delete;
  SecondTier& operator=(const SecondTier&) = delete;

  // Connects the memory tier that evicts into this tier. Call it first. `memory` must stay valid until close().
  void attach(MemoryTier& memory) { memory_ = &memory; }

  // Returns nullopt for a miss. With `prefetched`, a promoted object is evicted early unless it gets a hit.
  std::optional<Bytes> get(std::string_view key, uint64_t hash, Deadline deadline, bool prefetched = false);

  // Must be held during every put and erase. Deletes the key from disk and blocks its transfer between the tiers.
  class ChangeGuard {
   public:
    ChangeGuard(SecondTier& tier, uint64_t hash, Deadline deadline) : tier_(&tier), hash_(hash) {
      tier.begin(hash, deadline);
    }
    ChangeGuard(ChangeGuard&& other) noexcept : tier_(std::exchange(other.tier_, nullptr)), hash_(other.hash_) {}
    ~ChangeGuard() {
      if (tier_ != nullptr) tier_->shared_->changes.end(hash_);
    }
    ChangeGuard& operator=(ChangeGuard&&) = delete;

   private:
    SecondTier* tier_;
    uint64_t hash_;
  };

  // Blocks all transfers between the tiers, including those already started. Held during a scan of all tiers, which
  // would otherwise miss an object that moves between them.
  class ScanGuard {
   public:
    explicit ScanGuard(SecondTier& tier) : changes_(tier.shared_->changes) { changes_.begin_all(); }
    ~ScanGuard() { changes_.end_all(); }
    ScanGuard(const ScanGuard&) = delete;
    ScanGuard& operator=(const ScanGuard&) = delete;

   private:
    ChangeTracker& changes_;
  };

  // The memory tier takes a ticket before it selects objects to evict, and passes it to evicted() with each of them.
  uint64_t before_eviction() noexcept override { return shared_->changes.now(); }
  void evicted(const EvictedObject& object, uint64_t ticket) override;

  // Physically removes the keys that start with one of `prefixes` from all disks. Returns the number of live records
  // removed. Errors: unavailable (a directory is out of service), timeout, io.
  Result<uint64_t> purge(std::span<const std::string> prefixes, Deadline deadline);
  // Queues the key's value if it is in memory but not on disk. Waits for queue space until the deadline.
  void offload_key(std::string_view key, uint64_t hash, Deadline deadline);
  // Waits until all queues are empty. Returns false on timeout.
  bool flush(Deadline deadline);
  // Writes the contents of memory to disk until the deadline, and closes the directories. Small objects go first, so
  // that as many objects as possible are saved.
  void close(Deadline deadline);

  // One message per directory that is out of service.
  std::vector<std::string> warnings() const;
  // Totals over all directories, and per-directory gauges with a `dir` label.
  std::vector<ProviderMetric> metrics() const;
  // A snapshot, in the order of the configuration.
  std::vector<std::shared_ptr<DiskShard>> shards() const { return disks_.all(); }
  ShardSet& disks() { return disks_; }

 private:
  SecondTier(SecondTierConfig config, StoreLog log, PosixFiles& files);
  // For ChangeGuard: registers the change with the ChangeTracker and deletes the key from its disk.
  void begin(uint64_t hash, Deadline deadline);
  // Queues a copy of the object for its disk, unless DiskShard::should_skip() rejects it.
  void offload(const EvictedObject& object, uint64_t ticket);
  // Like offload(), but first waits for queue space until the deadline.
  void offload_blocking(const EvictedObject& object, uint64_t ticket, Deadline deadline);
  // Copies a disk hit to memory, unless it has expired or its key has changed since `ticket`.
  void promote(std::string_view key, uint64_t hash, const DiskHit& hit, uint64_t ticket, bool prefetched);
  // Offloads either the small objects in memory or the others, and waits for queue space if necessary.
  void flush_memory(bool small, Deadline deadline);
  Deadline tick();

  const SecondTierConfig config_;
  const std::shared_ptr<DiskShard::Shared> shared_;
  ShardSet disks_;
  MemoryTier* memory_ = nullptr;
  std::atomic<uint64_t> promotions_{0};
  std::atomic<uint64_t> promotions_rejected_{0};
  std::atomic<bool> closed_{false};
  PeriodicTask control_{"ragfs-disks", [this] { return tick(); }};
};

}  // namespace ragfs

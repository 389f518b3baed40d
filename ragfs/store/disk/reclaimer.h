// Reclaimer: frees disk space by removing whole buckets, for eviction and for purges.
//
// Its background thread works in passes. A pass evicts the oldest buckets while the tier exceeds its capacity or its
// limit of buckets, or while the file system has too little free space. The "hot" records of an evicted bucket, which
// had a hit since they were written, are passed to DiskTierEvents::reinsert to be written again. The same thread
// requests compactions of the tombstone log, and runs the disk tests that DiskProber has requested. A purge physically
// removes all keys with given prefixes, and runs on the caller's thread.
//
// A key may be put or erased after its record was read and before the record is written again. The reclaimer therefore
// takes a ticket, the current sequence number of ChangeTracker, before it reads the record. The `reinsert` callback
// discards the record if its key has changed since the ticket was taken.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/store/disk/bucket_files.h"
#include "ragfs/store/disk/bucket_set.h"
#include "ragfs/store/disk/disk_config.h"
#include "ragfs/store/disk/disk_prober.h"
#include "ragfs/store/disk/disk_status.h"
#include "ragfs/store/disk/tombstone_log.h"
#include "ragfs/store/index/disk_index.h"

namespace ragfs {

class Reclaimer {
 public:
  Reclaimer(const DiskTierConfig& config, const DiskTierEvents& events, DiskIo& io, DiskFence& fence,
            const DiskStatus& status, DiskCounters& counters, DiskIndex& index, BucketSet& buckets, BucketFiles& files,
            TombstoneLog& tombstones, DiskProber& prober)
      : config_(config),
        events_(events),
        io_(io),
        fence_(fence),
        status_(status),
        counters_(counters),
        index_(index),
        buckets_(buckets),
        files_(files),
        tombstones_(tombstones),
        prober_(prober) {}

  // Stops the background thread, and waits for its current work, such as an eviction or a test of the disk. An eviction
  // ends early if DiskStatus::set_closing() was called.
  void stop() { task_.stop(); }
  // Wakes the background thread, and starts it if necessary. As far as needed, the thread evicts buckets, tests the
  // disk, and requests a compaction of the log of deletes. A failure to start the thread is ignored. Nothing is then
  // evicted, so writes to a full disk fail until a later call succeeds in starting it.
  void wake() { (void)task_.wake(); }
  // Call this when recovery has finished. It starts an eviction if the recovered buckets exceed the space limits, which
  // may be lower than in the previous run.
  void on_recovered();
  // Must be called after the DiskStatus has changed, so that the threads in wait_for_space() test the status again.
  void on_status_change();

  // Waits up to 2 s for eviction to make room for `bytes` more bytes. Returns false if there is still no room.
  bool wait_for_space(uint64_t bytes);
  // See DiskTier::wait_for_probe().
  void wait_for_probe(Deadline deadline);
  // Call this after a write has failed with EDQUOT. The file system's free space does not reflect quotas, so it would
  // never trigger an eviction. This function therefore lowers the capacity to the current usage, for one minute.
  void on_quota_exceeded();
  // Size of the buckets, the quarantined (damaged) files and the tombstone log.
  uint64_t used_bytes() const;
  // Asks the file system for its free space, and keeps the answer for shortage(). Each write and each pass does so too.
  uint64_t measure_free_bytes();
  // See DiskTier::shortage().
  std::string shortage() const;

  // Physically removes all keys that start with one of `prefixes`, as DiskTier::purge() describes. Recovery must have
  // finished.
  Result<uint64_t> purge(std::span<const std::string> prefixes, Deadline deadline);

 private:
  enum class Select : uint8_t { hot, all };

  Deadline run_pass();
  bool has_space(uint64_t bytes);
  // The room that a pass frees beyond the writers' requests.
  uint64_t margin_bytes() const { return config_.bucket_bytes / 8; }
  void compact_log();
  // Deletes the files of buckets that are not in the index (strays; see bucket_files.h). Fences the disk if that fails
  // and the log of deletes, which cannot shrink while strays exist, has grown to over four times its limit.
  void remove_strays();
  // Returns false if there is nothing to evict.
  bool evict_oldest();
  // Deletes the bucket's files, and drops the index entries of the records in `meta`. `meta` is nullptr if the
  // bucket's list of records could not be read.
  void remove_bucket(const Bucket& bucket, const BucketMeta* meta);
  // Reads up to `max_bytes` of the bucket's records that are still in the index. Unreadable records are skipped.
  std::vector<DiskRecord> read_records(const Bucket& bucket, const BucketMeta& meta, Select select, uint64_t max_bytes);
  // Searches the raw bytes of the data file for the prefixes, so that deleted records are found too.
  Result<bool> data_contains_any(const Bucket& bucket, std::span<const std::string> prefixes, Deadline deadline);
  // Removes the bucket during a purge. Its records that are still in the index are written again, unless their keys
  // start with one of `prefixes`. Returns how many indexed records had such a key.
  uint64_t purge_bucket(const Bucket& bucket, std::span<const std::string> prefixes);

  const DiskTierConfig& config_;
  const DiskTierEvents& events_;
  DiskIo& io_;
  DiskFence& fence_;
  const DiskStatus& status_;
  DiskCounters& counters_;
  DiskIndex& index_;
  BucketSet& buckets_;
  BucketFiles& files_;
  TombstoneLog& tombstones_;
  DiskProber& prober_;

  std::atomic<uint64_t> free_bytes_{UINT64_MAX};  // the last result of measure_free_bytes()

  // The temporary capacity set by on_quota_exceeded(), and the time at which it ends.
  std::atomic<uint64_t> quota_bytes_{UINT64_MAX};
  std::atomic<int64_t> quota_until_ns_{0};

  Mutex mutex_;
  CondVar changed_;
  uint64_t requested_bytes_ RAGFS_GUARDED_BY(mutex_) = 0;  // the most space that a waiting writer needs
  uint64_t passes_completed_ RAGFS_GUARDED_BY(mutex_) = 0;
  PeriodicTask task_{"ragfs-reclaim", [this] { return run_pass(); }};
};

}  // namespace ragfs

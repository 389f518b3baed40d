// DiskRecovery: rebuilds the index from the files that earlier runs left in the directory.
//
// prepare() does the work that must precede the first request: it deletes the files of interrupted writes, records the
// start of this run, and loads the tombstones (the logged deletes). A background thread then indexes the buckets while
// the tier is already serving. Damaged buckets are quarantined (renamed to `*.bad`). A bucket that cannot be read is
// left unchanged, because the error may be transient. That bucket becomes a stray (bucket_files.h): it is not in the
// index, but a later run may recover it. While a stray exists, every erase therefore logs a tombstone, even for a key
// that is not in the index.
//
// In two cases, the background thread deletes the buckets instead of indexing them:
// - An operator puts the disk back into service (DiskTierConfig::attach). Keys may have been erased while the disk was
//   out of service, and the directory has no tombstones for them.
// - The owner record (the file OWNER) is missing. It held the directory's ID, without which the buckets cannot be
//   validated. In this case, the thread also deletes the quarantined files.
//
// Thread-safety: duration_ns() may be called from any thread. The other methods are called once each, in order.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "ragfs/base/thread.h"
#include "ragfs/store/disk/bucket_files.h"
#include "ragfs/store/disk/bucket_set.h"
#include "ragfs/store/disk/disk_config.h"
#include "ragfs/store/disk/disk_prober.h"
#include "ragfs/store/disk/disk_status.h"
#include "ragfs/store/disk/owned_directory.h"
#include "ragfs/store/disk/tombstone_log.h"
#include "ragfs/store/index/disk_index.h"

namespace ragfs {

class DiskRecovery {
 public:
  DiskRecovery(const DiskTierConfig& config, const StoreLog& log, DiskIo& io, DiskStatus& status,
               DiskCounters& counters, DiskIndex& index, BucketSet& buckets, BucketFiles& files)
      : config_(config),
        log_(log),
        io_(io),
        status_(status),
        counters_(counters),
        index_(index),
        buckets_(buckets),
        files_(files) {}

  // Does the work that must precede the first request, and starts `tombstones`, the log of deletes. Returns the first
  // unused bucket ID. Errors: full, read_only, io.
  Result<uint32_t> prepare(OwnedDirectory& directory, TombstoneLog& tombstones, DiskProber& prober);
  // Starts the background thread that adds the existing buckets to the index. The thread calls `on_finished` at its
  // end.
  void start(std::function<void()> on_finished);
  // Waits for the recovery thread. The thread exits early if the disk is fenced. It also exits early if the tier is
  // closing, unless it is emptying a directory whose file OWNER was missing.
  void join();

  // How long recovery took. It is 0 until recovery has finished.
  int64_t duration_ns() const { return duration_ns_.load(); }

 private:
  // Fills bucket_ids_ and deletes the files of interrupted writes. Returns the first unused bucket ID.
  Result<uint32_t> scan_directory();
  // Records the start of this run. Also tests the disk with `prober`, except for a restart after a clean shutdown.
  Result<void> begin_run(OwnedDirectory& directory, DiskProber& prober);
  // Loads the deletes that earlier runs have logged, and starts that log for this run. If the log is damaged or
  // missing, takes all buckets out of service by renaming them to `*.bad`.
  Result<void> open_log(TombstoneLog& tombstones);
  // Frees space on a full disk by deleting a damaged file (`*.bad`), or else the oldest bucket. Returns false if it can
  // do neither.
  bool free_some_space();
  bool discards_buckets() const { return config_.attach || !had_owner_; }
  bool should_stop() const;
  void run();
  void recover_bucket(uint32_t id);

  const DiskTierConfig& config_;
  const StoreLog& log_;
  DiskIo& io_;
  DiskStatus& status_;
  DiskCounters& counters_;
  DiskIndex& index_;
  BucketSet& buckets_;
  BucketFiles& files_;

  bool had_owner_ = false;            // whether the file OWNER existed at start-up; set by prepare()
  std::vector<uint32_t> bucket_ids_;  // the buckets to recover, oldest first
  // Keeps deleted records out of the index, whether they were deleted in an earlier run or during recovery.
  std::unique_ptr<PendingTombstones::Window> window_;
  std::atomic<int64_t> duration_ns_{0};
  Thread thread_;
};

}  // namespace ragfs

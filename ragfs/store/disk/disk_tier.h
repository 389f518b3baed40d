// DiskTier: a size-limited object cache in one directory. Objects are stored in immutable files called buckets.
//
// This class owns and connects the parts:
//   BucketWriter   writes a batch of records as a bucket     DiskIndex     maps a key hash to a record's location
//   DiskReader     reads and verifies one record             TombstoneLog  makes deletes survive a restart
//   Reclaimer      evicts and purges buckets                 DiskFence     takes a failed disk out of service
//   DiskRecovery   rebuilds the index at startup             DiskProber    detects silent disk failures
//
// If the disk fails or hangs, reads are misses and writes return an error. SecondTier decides what to write and when.
// docs/internals/cache.md#the-embedded-store defines the terms record, generation, tombstone and fence.
// docs/guides/disk-cache.md describes the operation of the tier, and docs/internals/formats.md describes its files.
//
// Thread-safety: all methods, including close(), may be called from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "ragfs/store/disk/bucket_writer.h"
#include "ragfs/store/disk/disk_config.h"
#include "ragfs/store/disk/disk_reader.h"
#include "ragfs/store/disk/disk_recovery.h"
#include "ragfs/store/disk/reclaimer.h"

namespace ragfs {

class DiskTier {
 public:
  // Locks the directory and starts recovery in the background. `index` must be newly constructed. It is a
  // parameter so that the caller (DiskShard) can keep its own reference.
  // Errors: config, unavailable (drained), and those of OwnedDirectory::open() and DiskRecovery::prepare().
  static Result<std::unique_ptr<DiskTier>> open(DiskTierConfig config, DiskTierEvents events,
                                                PosixFiles& files = PosixFiles::system(),
                                                std::shared_ptr<DiskIndex> index = std::make_shared<DiskIndex>());
  ~DiskTier();
  DiskTier(const DiskTier&) = delete;
  DiskTier& operator=(const DiskTier&) = delete;

  // Returns nullopt for a miss, and for every failure.
  std::optional<DiskHit> read(std::string_view key, uint64_t hash, Deadline deadline);
  // Returns true if the index has a record with this key hash. It does not access the disk.
  bool contains(uint64_t hash) { return index_->peek(hash).has_value(); }

  // Writes the records as one bucket, and returns how many of them became readable. Evicts older buckets first if space
  // is needed. Blocks until the bucket is durable. The sum of DiskRecord::disk_bytes() must not exceed
  // max_record_bytes().
  // A record whose key is erased during the call never becomes readable. The tier does not know of erases before the
  // call, so it calls `is_live` once per record. `is_live` must return false if the key was deleted or replaced.
  // Errors: unavailable (fenced, suspended or closed), full, io.
  Result<size_t> write(std::span<const DiskRecord> records, const std::function<bool(const DiskRecord&)>& is_live) {
    return writer_->write(records, is_live);
  }
  uint64_t max_record_bytes() const { return config_.bucket_bytes - kBlockBytes; }

  // Deletes the records whose key has the hash `hash` and whose generation (a number that grows with each new record)
  // is at most `generation`. If such a record may be on disk, this also logs the delete, and waits until that log entry
  // is written. Returns false if it is not written by the deadline. After a crash, the next run could then load the
  // deleted record. That causes no stale read, because the cache revalidates all entries after a restart.
  bool erase(uint64_t hash, uint64_t generation, Deadline deadline);

  // Physically removes all keys that start with one of `prefixes`, including records that were already deleted. Every
  // bucket that contains such a key is removed, and its other records are passed to DiskTierEvents::reinsert.
  // Quarantined files (damaged buckets, renamed to `*.bad`) are removed too. Waits for recovery first. Returns the
  // number of purged records that had not been deleted before.
  // Errors: timeout (call it again), unavailable (fenced, suspended or closed), io (a file cannot be read or removed).
  Result<uint64_t> purge(std::span<const std::string> prefixes, Deadline deadline);

  // True if the directory has the file DRAIN, with which an operator takes the disk out of service. Blocks if the disk
  // hangs.
  bool has_drain_file();
  // Creates the DRAIN file, which keeps later runs from using the directory. Blocks if the disk hangs. Errors: io.
  Result<void> create_drain_file();
  // Suspends the tier while a system call hangs, and resumes it afterwards. A suspended tier starts no new I/O.
  // Returns true if it is suspended. SecondTier's control thread calls this periodically.
  bool check_for_hangs();
  // Requests a write and read-back test in the background, which fences a failed disk (disk_prober.h).
  void request_probe();
  // Waits until the requested tests have ended, or until the disk is no longer usable.
  void wait_for_probe(Deadline deadline) { reclaimer_->wait_for_probe(deadline); }
  // After a fence, frees the index and closes the tier's descriptors, so that the disk can be unmounted. Returns false
  // while a running read or purge may still hold a descriptor; call it again then. The tier's own threads also hold
  // descriptors, so the result true proves that all are closed only after DiskTier::close() has returned.
  bool release();
  // Stops all threads. Records a clean shutdown in the directory if recovery has finished and all logged deletes are
  // durable. Idempotent.
  void close(Deadline deadline);

  DiskState state() const { return status_.state(); }
  // Returns false if recovery is still running at the deadline.
  bool wait_recovered(Deadline deadline) { return status_.wait_recovered(deadline); }
  DiskIndex& index() { return *index_; }
  // True if the previous run shut down cleanly.
  bool was_clean() const { return directory_.was_clean(); }
  DiskFence& fence() { return fence_; }
  const DiskFence& fence() const { return fence_; }

  const DiskTierConfig& config() const { return config_; }
  uint64_t count(DiskCounter counter) const { return counters_.get(counter); }
  uint64_t errors(DiskOp op) const { return io_.errors(op); }
  uint64_t objects() const { return index_->size(); }
  uint64_t used_bytes() const { return reclaimer_->used_bytes(); }
  // Returns why the file system would have no room for objects even if the tier were empty, or else "". Does no I/O, so
  // the answer is as old as the last write or probe.
  std::string shortage() const { return reclaimer_->shortage(); }
  uint64_t index_bytes() const { return index_->memory_bytes(); }
  size_t buckets() const { return buckets_.count(); }
  const TombstoneLog& tombstones() const { return *tombstones_; }
  int64_t recovery_ns() const { return recovery_->duration_ns(); }

 private:
  DiskTier(DiskTierConfig config, DiskTierEvents events, PosixFiles& files, std::shared_ptr<DiskIndex> index);
  Result<void> start();

  // A member may refer only to members declared before it.
  const DiskTierConfig config_;
  const DiskTierEvents events_;
  const std::shared_ptr<DiskIndex> index_;
  DiskCounters counters_;
  HangWatch watch_;
  DiskFence fence_;
  DiskStatus status_;
  DiskIo io_;
  OwnedDirectory directory_;
  BucketSet buckets_;
  DiskProber prober_;
  // start() creates the following components. If start() has failed, some of them are null when the destructor runs.
  std::unique_ptr<TombstoneLog> tombstones_;
  std::unique_ptr<BucketFiles> files_;
  std::unique_ptr<DiskRecovery> recovery_;
  std::unique_ptr<Reclaimer> reclaimer_;
  std::unique_ptr<BucketWriter> writer_;
  std::unique_ptr<DiskReader> reader_;
  std::atomic<int> callers_{0};  // threads in read() or purge(), which may hold descriptors
  std::atomic<bool> close_called_{false};
};

}  // namespace ragfs

// TombstoneLog: an append-only log of deletes, so that a restart does not recover deleted or replaced records.
//
// Each logged delete is called a tombstone. append() passes a tombstone to the log's thread and waits for the write()
// call, so an acknowledged delete survives kill -9. Concurrent appends share one write. Once an append has timed out,
// no append waits until that tombstone has been written, so that a slow or frozen disk does not delay every delete.
//
// The log is synced only when it is rewritten or closed. A failed write is retried, and also prevents the shutdown from
// being marked as clean. Compaction drops the tombstones that are older than every record in the buckets.
//
// Thread-safety: load(), start() and close() by one thread at a time; all other methods from any thread.
#pragma once

#include <atomic>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/error.h"
#include "ragfs/store/disk/bucket_format.h"
#include "ragfs/store/disk/disk_io.h"

namespace ragfs {

class TombstoneLog {
 public:
  TombstoneLog(DiskIo& io, const Hash128& store) : io_(io), store_(store) {}
  ~TombstoneLog();
  TombstoneLog(const TombstoneLog&) = delete;
  TombstoneLog& operator=(const TombstoneLog&) = delete;

  struct Loaded {
    bool missing = false;
    bool damaged = false;  // logged deletes may be lost, so no existing record may be served
    std::vector<Tombstone> tombstones;

    bool trusted() const { return !missing && !damaged; }
  };
  // Reads the log without modifying it. Errors: io.
  Result<Loaded> load();
  // Writes a new log that contains `kept`, and starts the thread. If load() reported `damaged` or `missing`, all
  // existing buckets must first be quarantined (renamed to `*.bad`, see bucket_files.h). Errors: full, io.
  Result<void> start(const std::vector<Tombstone>& kept);

  // Logs a tombstone: a delete of the records whose key has the hash `hash` and whose generation number is at most
  // `generation`. Returns true once the tombstone is written. After a timeout, it returns false, and the tombstone
  // stays pending and is written later. If too many tombstones are pending, or the log is closed or abandoned, the
  // tombstone is dropped and counted in failures().
  bool append(uint64_t hash, uint64_t generation, Deadline deadline);
  // Asynchronously rewrites the log without the deletes whose generation number is below `oldest_generation`. The
  // caller must ensure that no record on the disk, or being written to it, has a lower generation than
  // `oldest_generation`.
  void request_compaction(uint64_t oldest_generation);
  // Stops writing; call it after the disk was fenced. The log's thread closes the file as soon as its current system
  // call returns.
  void abandon();
  // Waits until the pending deletes are written to the log, stops the thread and syncs the file. Returns true if all
  // logged deletes are durable.
  bool close(Deadline deadline);

  // records() is the number of tombstones in the file. pending() is the number of tombstones that are not written yet.
  // failures() is the number of failed writes plus the number of dropped tombstones.
  uint64_t records() const { return records_.load(std::memory_order_relaxed); }
  uint64_t pending() const;
  uint64_t failures() const { return failures_.load(std::memory_order_relaxed); }

 private:
  void run();
  // Returns false if the write failed; run() then retries the whole batch.
  bool write_batch(const std::vector<Tombstone>& batch);
  void compact(uint64_t oldest_generation);
  // Atomically replaces the log with one that contains `kept`, and reopens it. Returns 0 or a negated errno.
  int rewrite_file(const std::vector<Tombstone>& kept);

  DiskIo& io_;
  const Hash128 store_;  // the directory's random ID; a log with another ID counts as damaged
  OwnedFd fd_;           // the log file; while thread_ runs, only that thread uses it
  mutable Mutex mutex_;
  CondVar changed_;
  std::vector<Tombstone> pending_ RAGFS_GUARDED_BY(mutex_);
  uint64_t appended_ RAGFS_GUARDED_BY(mutex_) = 0;  // the number of deletes that append() has accepted
  uint64_t written_ RAGFS_GUARDED_BY(mutex_) = 0;   // the number of accepted deletes that are written, in their order
  // The sequence number (the value of appended_) of the tombstone whose append() timed out most recently.
  uint64_t overdue_ RAGFS_GUARDED_BY(mutex_) = 0;
  // The requested compaction drops the deletes whose generation number is below this value. 0 means that no compaction
  // is requested.
  uint64_t compact_below_ RAGFS_GUARDED_BY(mutex_) = 0;
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
  bool abandoned_ RAGFS_GUARDED_BY(mutex_) = false;
  std::atomic<uint64_t> records_{0};
  std::atomic<uint64_t> failures_{0};
  // Writes the tombstones. The thread runs until close(), so that a delete can be logged even when the process cannot
  // start another thread.
  Thread thread_;
};

}  // namespace ragfs

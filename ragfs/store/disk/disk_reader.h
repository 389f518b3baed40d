// DiskReader: serves a lookup with one aligned read, and verifies the record's checksum, generation and key.
//
// It uses the first of these methods that applies: a non-blocking read from the page cache (buffered I/O only),
// io_uring on the caller's thread, or the thread pool. With each method, the caller returns at its deadline even if the
// disk hangs. While the disk is stalled, which means that no read completes (read_progress.h), at most `read_threads`
// callers wait for it. Every failure is returned as a miss.
//
// Thread-safety: stop() is called once; all other methods may be called from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include "ragfs/bytes.h"
#include "ragfs/store/disk/read_pool.h"
#include "ragfs/store/disk/read_progress.h"
#include "ragfs/store/disk/reclaimer.h"
#include "ragfs/store/disk/ring_pool.h"

namespace ragfs {

struct DiskHit {
  Bytes value;
  uint64_t generation = 0;
  int64_t expires_at_ms = 0;  // Unix time; 0 = never
  uint8_t flags = 0;          // the flags with which the record was written (DiskRecord::flags)
  // The number of hits since the record was written, including this read. The caller uses it to decide whether to
  // promote the object to memory.
  uint8_t hits = 0;
};

class DiskReader {
 public:
  // Starts the read threads. After several consecutive bad reads (I/O errors, short reads or corrupt records), the
  // reader wakes `reclaimer`, whose thread then tests the disk (disk_prober.h). `reclaimer` has no other use here.
  DiskReader(const DiskTierConfig& config, DiskIo& io, const DiskStatus& status, DiskCounters& counters,
             DiskIndex& index, BucketSet& buckets, DiskProber& prober, Reclaimer& reclaimer);

  std::optional<DiskHit> read(std::string_view key, uint64_t hash, Deadline deadline);
  // Collects completed io_uring reads whose callers timed out. Returns how many are still in flight.
  size_t reap() { return rings_ == nullptr ? 0 : rings_->reap(); }
  // Stops the threads and waits for all reads in flight, without a deadline.
  void stop();

 private:
  struct Request;

  ReadPool::Outcome submit(const std::shared_ptr<Request>& request, const std::shared_ptr<OwnedFd>& fd,
                           Deadline deadline);
  // Returns true if reads are in flight, but none has completed recently (read_progress.h).
  bool stalled();
  void read_blocking(Request& request);
  std::optional<DiskHit> validate(Request& request, std::string_view key);
  bool is_expired(int64_t expires_at_ms) const;
  std::optional<DiskHit> miss(DiskCounter reason);
  void record_bad_read();

  const Clock& clock_;
  DiskIo& io_;
  const DiskStatus& status_;
  DiskCounters& counters_;
  DiskIndex& index_;
  BucketSet& buckets_;
  DiskProber& prober_;
  Reclaimer& reclaimer_;

  ReadProgress progress_;                  // must outlive the requests in rings_ and pool_
  const std::unique_ptr<RingPool> rings_;  // nullptr without io_uring
  ReadPool pool_;
};

}  // namespace ragfs

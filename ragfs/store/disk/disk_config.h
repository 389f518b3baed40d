// DiskTierConfig and DiskTierEvents: the settings and callbacks of one disk tier.
//
// Thread-safety: plain values. The callbacks run on the tier's background threads and on threads that call the tier.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "ragfs/clock.h"
#include "ragfs/error.h"
#include "ragfs/store/disk/disk_fence.h"
#include "ragfs/store/index/disk_record.h"

namespace ragfs {

struct DiskTierConfig {
  static constexpr uint64_t kMinBucketBytes = uint64_t{64} << 10;
  // If the directory contains a file of this name, the disk is drained: it is taken out of service for an operator.
  static constexpr const char* kDrainName = "DRAIN";
  static constexpr uint64_t kMaxBucketBytes = uint64_t{1} << 30;

  std::string directory;  // must exist; used by this tier only
  // The size limit for all files together. It must be at least four times `bucket_bytes`.
  uint64_t capacity_bytes = uint64_t{8} << 30;
  uint64_t bucket_bytes = uint64_t{32} << 20;     // size limit of a bucket's data file; 64 KiB to 1 GiB
  uint64_t min_free_bytes = uint64_t{256} << 20;  // free space that the tier leaves on the file system
  uint32_t read_threads = 8;                      // concurrent reads; 1 to 256
  uint32_t read_queue = 128;                      // limit of queued reads; further reads are misses
  int64_t hang_timeout_ms = 5'000;                // no new I/O starts while a system call hangs for longer than this
  int64_t syncfs_interval_ms = 10'000;            // minimum time between two syncfs calls
  // The log of deletes is compacted when it has more entries than this.
  uint64_t max_tombstones = uint64_t{1} << 20;
  // The limit of buckets (data files). Above it, the oldest are evicted.
  uint32_t max_buckets = 65'536;
  uint32_t max_open_files = 4'096;  // limit of data files that are kept open
  bool io_uring = true;             // read with io_uring if the kernel supports it
  bool direct_io = true;            // use O_DIRECT if the file system supports it
  // If true, opening the tier tests the disk and discards its objects. It also removes the file DRAIN, which keeps a
  // disk out of service. An operator uses this to put a drained or failed disk back into service.
  bool attach = false;
  const Clock* clock = &Clock::system();  // must outlive the tier

  // Errors: config; the message names the field, its value and the allowed range.
  Result<void> validate() const;
};

struct DiskTierEvents {
  StoreLog log;
  // Called when the disk is fenced (taken out of service), at most once. It must not block.
  std::function<void()> on_fence;
  // The tier frees space by removing whole buckets. The next two callbacks let it keep some of the records of such a
  // bucket, by handing them over to be written again (reclaimer.h).
  //
  // `before_reinsert` is called before those records are read. It returns a ticket: a sequence number with which
  // `reinsert` detects the keys that were put or erased after this call (change_tracker.h).
  std::function<uint64_t()> before_reinsert;
  // When a bucket is removed, this is called for each of its records that should be written again. An eviction passes
  // the records that had a hit since they were written. A purge, which removes all keys with given prefixes, passes the
  // records of all other keys. `ticket` is the sequence number that `before_reinsert` has returned.
  std::function<void(DiskRecord record, uint64_t ticket)> reinsert;
};

}  // namespace ragfs

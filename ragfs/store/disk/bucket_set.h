// BucketSet: the buckets of one directory that are in service, with their sizes and open descriptors.
//
// A bucket is a data file plus a meta file that lists its records. The bucket is immutable once the meta file has its
// final name. A data file is opened when it is first read. Up to `max_open` descriptors stay open for later reads.
//
// Thread-safety: all methods may be called from any thread. No lock is held across a system call.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/store/disk/bucket_format.h"
#include "ragfs/store/disk/disk_counters.h"
#include "ragfs/store/disk/disk_io.h"
#include "ragfs/store/index/disk_index.h"

namespace ragfs {

DiskIndexEntry to_index_entry(const MetaEntry& entry, uint32_t bucket);

struct Bucket {
  uint32_t id = 0;
  uint64_t data_bytes = 0;
  uint64_t meta_bytes = 0;
  // The lowest generation of the bucket's records. An older record has a lower generation.
  uint64_t oldest_generation = 0;
  // True if a read of the data file got ENOENT, or if the bucket was evicted. Later reads of the bucket are then misses
  // without a system call.
  std::atomic<bool> gone{false};
};

class BucketSet {
 public:
  BucketSet(DiskIo& io, DiskCounters& counters, size_t max_open, bool direct)
      : io_(io), counters_(counters), max_open_(max_open), direct_(direct) {}

  // Puts a bucket into service. `records` is the number of its records, from which the size of its meta file is
  // computed.
  void add(uint32_t id, uint64_t data_bytes, size_t records, uint64_t oldest_generation);
  // Returns the bucket, or nullptr if it is not in service. Sets `open_fd` to the cached descriptor of its data file,
  // if that file is open.
  std::shared_ptr<Bucket> find(uint32_t id, std::shared_ptr<OwnedFd>& open_fd) const;
  std::shared_ptr<Bucket> oldest() const;
  // Returns a copy of the current list of buckets, oldest first.
  std::vector<std::shared_ptr<Bucket>> all() const;
  // Takes the bucket out of service, without deleting its files. Its descriptor is closed when the last read that uses
  // the descriptor has finished.
  void remove(uint32_t id);
  void clear();
  // Returns a read descriptor for the data file. On failure, returns nullptr and sets `result` to the negated errno.
  std::shared_ptr<OwnedFd> descriptor(const Bucket& bucket, int& result);

  uint64_t bytes() const;
  size_t count() const;
  // Returns the lowest generation (the number that orders records by age) of any record in these buckets, or UINT64_MAX
  // if there are no buckets. A tombstone (a logged delete) with a lower generation therefore deletes none of their
  // records.
  uint64_t oldest_generation() const;
  bool direct() const { return direct_.load(std::memory_order_relaxed); }  // true if data files use O_DIRECT
  // Switches to buffered I/O permanently, and counts the switch.
  void disable_direct() {
    if (direct_.exchange(false, std::memory_order_relaxed)) counters_.add(DiskCounter::direct_fallbacks);
  }

 private:
  struct Slot {
    std::shared_ptr<Bucket> bucket;
    std::shared_ptr<OwnedFd> fd;
  };
  DiskIo& io_;
  DiskCounters& counters_;
  const size_t max_open_;
  std::atomic<bool> direct_;
  mutable Mutex mutex_;
  std::map<uint32_t, Slot> buckets_ RAGFS_GUARDED_BY(mutex_);
  uint64_t bytes_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t open_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs

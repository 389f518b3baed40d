// BucketWriter: writes a batch of records as one new bucket and adds them to the index.
//
// A bucket is a data file with the records, and a meta file with their hashes and offsets (bucket_format.h).
// The steps are: wait for the Reclaimer to free enough space; write and fdatasync the data file; write and fsync a
// temporary meta file; rename it; fsync the directory; update the index. A crash before the rename leaves only files
// that belong to no bucket, which recovery deletes. After an I/O error, the files are removed and the error is reported
// to DiskProber, which may test the disk.
//
// Thread-safety: write() may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/store/disk/reclaimer.h"

namespace ragfs {

class BucketWriter {
 public:
  // `first_id` is greater than the ID of every bucket in the directory.
  BucketWriter(const DiskTierConfig& config, DiskIo& io, const DiskStatus& status, DiskCounters& counters,
               DiskIndex& index, BucketSet& buckets, BucketFiles& files, DiskProber& prober, Reclaimer& reclaimer,
               uint32_t first_id)
      : config_(config),
        io_(io),
        status_(status),
        counters_(counters),
        index_(index),
        buckets_(buckets),
        files_(files),
        prober_(prober),
        reclaimer_(reclaimer),
        next_id_(first_id) {}

  // Writes `records` as one bucket, and returns how many of them were added to the index. A record is not added if
  // `is_live` returns false for it, if its key is deleted during the call, or if the index has a newer record (a higher
  // generation) of its key. `is_live` is called once per record, on the caller's thread, after the data file is written
  // and before the meta file is written.
  // Errors: full (no space or quota); unavailable (the disk is fenced, suspended or closed); the codes of
  // error_from_errno(), such as io. After an error, no record has been added.
  Result<size_t> write(std::span<const DiskRecord> records, const std::function<bool(const DiskRecord&)>& is_live);

 private:
  // open_data(), write_data() and publish_meta() return 0 or a negated errno.
  int open_data(const std::string& name, OwnedFd& fd);
  // Writes and syncs the data file, and appends one element per record to `entries`. The caller sets `bytes` to the
  // size to preallocate, and this function sets it to the size of the written file.
  int write_data(uint32_t id, std::span<const DiskRecord> records, std::vector<MetaEntry>& entries, uint64_t& bytes);
  int publish_meta(uint32_t id, std::string_view meta);
  // Adds the written bucket's records to the index. Returns the number of records that became readable.
  size_t add_to_index(uint32_t id, uint64_t data_bytes, std::span<const MetaEntry> entries);
  // Cleans up after a failed write and returns the error for the caller.
  std::unexpected<Error> abort_bucket(uint32_t id, int result);

  const DiskTierConfig& config_;
  DiskIo& io_;
  const DiskStatus& status_;
  DiskCounters& counters_;
  DiskIndex& index_;
  BucketSet& buckets_;
  BucketFiles& files_;
  DiskProber& prober_;
  Reclaimer& reclaimer_;

  std::atomic<uint32_t> next_id_;
};

}  // namespace ragfs

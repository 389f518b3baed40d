// DiskCounters: the event counters of one disk tier, exported as `disk_<name>_total`.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace ragfs {

enum class DiskCounter : uint8_t {
  hits,
  misses,  // all misses, including those that the counters from `expired` to `reads_skipped` count
  expired,
  corrupt_records,  // reads whose record had a wrong checksum, key length or generation number
  vanished_files,   // reads that found the data file missing
  read_errors,      // reads whose system call failed
  short_reads,      // reads that reached the end of the data file before the end of the record
  read_timeouts,
  reads_shed,     // reads rejected because the queue was full, or the disk had stopped completing reads
  reads_skipped,  // reads not served because the disk was fenced or hung, or the tier was closed
  buckets_written,
  records_written,
  bytes_written,   // bytes written to data files and meta files
  payload_bytes,   // the total size of the written records that were added to the index
  write_failures,  // batches of records (buckets) that could not be written
  // Buckets that were not written because eviction did not free enough space.
  writes_without_space,
  buckets_evicted,
  records_evicted,
  // Records that were offered for writing again when their bucket was evicted, because they had had a hit.
  records_reinserted,
  recovered_records,
  quarantined_buckets,
  recovery_skipped,  // buckets that could not be read at start-up, and were left unchanged
  stray_buckets,     // buckets that are not in the index but may remain on disk
  orphans_removed,   // files of interrupted writes that recovery has deleted
  direct_fallbacks,  // switches from O_DIRECT to buffered I/O
};
inline constexpr size_t kDiskCounterCount = static_cast<size_t>(DiskCounter::direct_fallbacks) + 1;

inline std::string_view disk_counter_name(DiskCounter counter) {
  static constexpr std::array<std::string_view, kDiskCounterCount> kNames = {"hits",
                                                                             "misses",
                                                                             "expired",
                                                                             "corrupt_records",
                                                                             "vanished_files",
                                                                             "read_errors",
                                                                             "short_reads",
                                                                             "read_timeouts",
                                                                             "reads_shed",
                                                                             "reads_skipped",
                                                                             "buckets_written",
                                                                             "records_written",
                                                                             "bytes_written",
                                                                             "payload_bytes",
                                                                             "write_failures",
                                                                             "writes_without_space",
                                                                             "buckets_evicted",
                                                                             "records_evicted",
                                                                             "records_reinserted",
                                                                             "recovered_records",
                                                                             "quarantined_buckets",
                                                                             "recovery_skipped",
                                                                             "stray_buckets",
                                                                             "orphans_removed",
                                                                             "direct_fallbacks"};
  return kNames[static_cast<size_t>(counter)];
}

class DiskCounters {
 public:
  void add(DiskCounter counter, uint64_t by = 1) { values_[static_cast<size_t>(counter)].fetch_add(by); }
  uint64_t get(DiskCounter counter) const { return values_[static_cast<size_t>(counter)].load(); }

 private:
  std::array<std::atomic<uint64_t>, kDiskCounterCount> values_{};
};

}  // namespace ragfs

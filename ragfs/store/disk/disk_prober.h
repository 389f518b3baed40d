// DiskProber: tests whether the disk returns the data written to it, and fences it if not.
//
// DiskFence checks the directory with fstat(), which misses some failures. A disk that drops writes, or a striped
// volume with one failed disk, may report success for every call. fstat() also succeeds on an ext4 file system that was
// forcibly shut down and fails all I/O.
//
// A probe writes a file, syncs it, reads it back (with O_DIRECT where supported) and compares the bytes. It becomes due
// after several consecutive bad reads, or after a bucket write failed with EIO or similar (ErrnoClass::check). A read
// is bad if it fails with such an errno, is too short, or returns an invalid disk record. A bad read alone never fences
// the directory. The Reclaimer's background pass runs the probes that are due.
//
// Thread-safety: the record_*() methods may be called from any thread, the probe methods by one thread at a time.
#pragma once

#include <atomic>
#include <cstdint>

#include "ragfs/store/disk/bucket_set.h"
#include "ragfs/store/disk/disk_config.h"
#include "ragfs/store/disk/disk_io.h"
#include "ragfs/store/disk/disk_status.h"

namespace ragfs {

// Runs one probe in the directory of `io`. I/O errors are retried, because another attempt may avoid a bad block.
// Returns 0, -EBADMSG if the data read back differs, or the negated errno of the failed call.
int probe_disk(DiskIo& io, bool direct_io);

class DiskProber {
 public:
  DiskProber(const DiskTierConfig& config, const StoreLog& log, DiskIo& io, DiskFence& fence, const DiskStatus& status,
             const BucketSet& buckets)
      : config_(config), log_(log), io_(io), fence_(fence), status_(status), buckets_(buckets) {}

  // Resets the count of consecutive bad reads, unless a probe is already due.
  void record_good_read();
  // These two return true if a probe is due. The caller then wakes the thread that calls probe_if_due().
  [[nodiscard]] bool record_bad_read();
  [[nodiscard]] bool record_failed_write(int result);  // `result` is the negated errno

  // Runs a due probe, at most one every 10 s, and fences the directory if it fails.
  void probe_if_due();
  // Runs a probe now, without fencing. See probe_disk().
  int probe() { return probe_disk(io_, buckets_.direct()); }

 private:
  const DiskTierConfig& config_;
  const StoreLog& log_;
  DiskIo& io_;
  DiskFence& fence_;
  const DiskStatus& status_;
  const BucketSet& buckets_;

  std::atomic<uint32_t> consecutive_bad_reads_{0};
  int64_t next_probe_ns_ = 0;
};

}  // namespace ragfs

// DiskProber: tests whether the disk returns the data written to it. If the disk does not, DiskProber fences it (takes
// it out of service).
//
// This test is needed because DiskFence only calls fstat() on the directory, which misses some failures. A disk that
// drops writes, or a striped volume with one failed disk, may report success for every call. fstat() also succeeds on
// an ext4 file system that was forcibly shut down and fails all I/O.
//
// A probe writes a file, syncs it, reads it back (with O_DIRECT where supported) and compares the bytes. A probe
// becomes due (is requested) after several consecutive bad reads, or after a bucket write has failed with EIO or a
// similar errno (ErrnoClass::check). A read is bad if it fails with such an errno, is too short, or returns an invalid
// disk record. Bad reads only request a probe; they do not fence the disk themselves. The Reclaimer's background thread
// runs the requested probes.
//
// A disk has no reads or writes while everything fits in memory. DiskShard therefore also requests a probe once a
// minute, and so does `ragfs doctor`.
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

// Runs one probe, a write and read-back test of the disk, in the directory of `io`. I/O errors are retried, because
// another attempt may avoid a bad block. Returns 0, -EBADMSG if the data read back differs, or the negated errno of the
// failed call.
int probe_disk(DiskIo& io, bool direct_io);

class DiskProber {
 public:
  DiskProber(const DiskTierConfig& config, const StoreLog& log, DiskIo& io, DiskFence& fence, const DiskStatus& status,
             const BucketSet& buckets)
      : config_(config), log_(log), io_(io), fence_(fence), status_(status), buckets_(buckets) {}

  // Resets the count of consecutive bad reads, unless a test of the disk is already requested.
  void record_good_read();
  // record_bad_read() and record_failed_write() return true if the disk should now be tested. The caller must then wake
  // the thread that calls probe_if_due().
  [[nodiscard]] bool record_bad_read();
  [[nodiscard]] bool record_failed_write(int result);  // `result` is the negated errno

  // Requests a test although no I/O has failed. The caller must wake that thread too.
  void request_probe() { ++requests_; }
  // True until a test that began after the last request_probe() has ended.
  bool has_request() const { return served_requests_ != requests_; }

  // Tests the disk by writing a file and reading it back, if such a test has been requested. I/O errors cause at most
  // one test in 10 s. Fences the disk if the test fails.
  void probe_if_due();
  // Tests the disk now by writing a file and reading it back, and leaves it to the caller to act on the result. See
  // probe_disk() for the result.
  int probe() { return probe_disk(io_, buckets_.direct()); }

 private:
  const DiskTierConfig& config_;
  const StoreLog& log_;
  DiskIo& io_;
  DiskFence& fence_;
  const DiskStatus& status_;
  const BucketSet& buckets_;

  std::atomic<uint32_t> consecutive_bad_reads_{0};
  std::atomic<uint64_t> requests_{0};
  std::atomic<uint64_t> served_requests_{0};
  int64_t next_probe_ns_ = 0;
};

}  // namespace ragfs

#include "ragfs/store/disk/disk_prober.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <cerrno>
#include <cstring>
#include <new>

#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"
#include "ragfs/store/disk/aligned_buffer.h"
#include "ragfs/store/disk/file_names.h"

namespace ragfs {
namespace {

constexpr size_t kProbeBytes = 64 * 1024;
constexpr uint32_t kBadReadsBeforeProbe = 8;
constexpr int kProbeAttempts = 3;
constexpr int64_t kProbeIntervalNs = int64_t{10} * 1'000'000'000;

int probe_once(DiskIo& io, bool direct_io) try {
  AlignedBuffer out(kProbeBytes), in(kProbeBytes);
  // Use new random data each time, so that data left on the disk by an earlier probe cannot pass the comparison.
  const uint64_t seed = random_u64();
  for (size_t at = 0; at < kProbeBytes; at += sizeof(uint64_t)) {
    const uint64_t word = mix64(seed + at);
    std::memcpy(out.data() + at, &word, sizeof word);
  }
  const int direct = direct_io ? O_DIRECT : 0;
  OwnedFd fd;
  const auto read_back = [&] {
    const ssize_t got = io.read(fd.get(), in.data(), kProbeBytes, 0, kProbeFileName);
    if (got < 0) return static_cast<int>(got);
    const bool same = got == static_cast<ssize_t>(kProbeBytes) && std::memcmp(in.data(), out.data(), kProbeBytes) == 0;
    return same ? 0 : -EBADMSG;
  };
  int result = io.open(kProbeFileName, O_RDWR | O_CREAT | O_TRUNC | direct, fd);
  if (result == 0) result = io.write(fd.get(), {out.data(), kProbeBytes}, 0, kProbeFileName);
  if (result == 0) result = io.fdatasync(fd.get(), kProbeFileName);
  if (result == 0) result = read_back();
  fd.close();
  io.unlink(kProbeFileName);
  return result;
} catch (const std::bad_alloc&) {
  return -ENOMEM;
}

}  // namespace

int probe_disk(DiskIo& io, bool direct_io) {
  int result = probe_once(io, direct_io);
  if (result == -EINVAL && direct_io) return probe_disk(io, /*direct_io=*/false);  // O_DIRECT is not supported
  // Repeat the test after an error that may indicate a disk failure (ErrnoClass::check), because another attempt may
  // avoid a bad block. EBADMSG is in the same class, but here it means that the data read back was wrong. The test is
  // not repeated then, because a disk that has returned wrong data once counts as failed.
  for (int attempt = 1; attempt < kProbeAttempts && result != -EBADMSG && errno_class(-result) == ErrnoClass::check;
       ++attempt) {
    result = probe_once(io, direct_io);
  }
  return result;
}

// A good read resets the count of consecutive bad reads, but not once that count is high enough to request a probe (a
// write and read-back test of the disk). Otherwise a read from a healthy part of the disk, completing just before the
// probe starts, would cancel the probe.
void DiskProber::record_good_read() {
  uint32_t bad = consecutive_bad_reads_.load(std::memory_order_relaxed);
  while (bad != 0 && bad < kBadReadsBeforeProbe && !consecutive_bad_reads_.compare_exchange_weak(bad, 0)) {
  }
}

bool DiskProber::record_bad_read() { return consecutive_bad_reads_.fetch_add(1) + 1 >= kBadReadsBeforeProbe; }

bool DiskProber::record_failed_write(int result) {
  if (errno_class(-result) != ErrnoClass::check) return false;
  // The write may have failed because of the disk, so request a test of the disk. probe_if_due() runs the test only if
  // the count of bad reads has reached its threshold, so raise the count to that value.
  consecutive_bad_reads_.store(kBadReadsBeforeProbe);
  return true;
}

void DiskProber::probe_if_due() {
  const int64_t now_ns = config_.clock->monotonic_ns();
  const bool follows_errors = consecutive_bad_reads_.load() >= kBadReadsBeforeProbe && now_ns >= next_probe_ns_;
  if ((!follows_errors && !has_request()) || !status_.usable()) return;
  if (follows_errors) {
    next_probe_ns_ = now_ns + kProbeIntervalNs;
    consecutive_bad_reads_.store(0);
  }
  const uint64_t requests = requests_;
  const int result = probe();
  // Fence the disk if the probe read wrong data, or failed with an errno such as EIO. Other errors need no action here,
  // because DiskIo has already reported them to DiskFence, which either ignores them or fences at once.
  if (result == -EBADMSG) {
    fence_.fence("probe: data read back differs", DiskOp::read, EBADMSG);
  } else if (errno_class(-result) == ErrnoClass::check) {
    fence_.fence("probe: cannot write a file", DiskOp::write, -result);
  } else if (result == 0 && follows_errors) {
    store_log(log_, fmt::format("action=disk_probe_passed dir={} - the disk passed a write and read-back test after "
                                "I/O errors; it stays in use",
                                config_.directory));
  }
  served_requests_ = requests;
}

}  // namespace ragfs

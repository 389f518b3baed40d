// ReadProgress: detects that a disk is "stalled": reads are in flight, but none of them completes.
//
// DiskTier stops starting I/O on a hung disk (DiskState::suspended) only after several seconds. Until then, each read
// would block its caller for the whole read timeout. A server would soon have no free thread, even for requests that do
// not need the disk. DiskReader therefore treats reads as misses while the disk is stalled.
//
// Thread-safety: lock-free; all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>

#include "ragfs/clock.h"

namespace ragfs {

class ReadProgress {
 public:
  // The disk counts as stalled if reads are in flight, but none completes for kStallMs. While more than `concurrency`
  // reads are in flight, the shorter kSaturatedStallMs applies, because more callers are blocked then.
  static constexpr int64_t kStallMs = 500;
  static constexpr int64_t kSaturatedStallMs = 50;

  // The disk is saturated while more than `concurrency` reads are in flight.
  ReadProgress(const Clock& clock, uint32_t concurrency) : clock_(clock), concurrency_(concurrency) {}

  // Counts one read as in flight for the lifetime of this object. The object must exist until the disk has completed
  // the read, even if the caller has timed out.
  class Read {
   public:
    explicit Read(ReadProgress& progress) : progress_(progress) {
      // If the disk was idle, restart the timer before this read is counted. Otherwise stalled() could see a read in
      // flight together with an old timer, and mistake the idle period for a stall.
      if (progress_.in_flight_.load() == 0) progress_.restart_timer();
      progress_.in_flight_.fetch_add(1);
    }
    ~Read() {
      progress_.restart_timer();
      progress_.in_flight_.fetch_sub(1);
    }
    Read(const Read&) = delete;
    Read& operator=(const Read&) = delete;

   private:
    ReadProgress& progress_;
  };

  bool saturated() const { return in_flight_.load() > concurrency_; }
  bool stalled() const {
    if (in_flight_.load() == 0) return false;
    return clock_.monotonic_ns() - since_ns_.load() > (saturated() ? kSaturatedStallMs : kStallMs) * 1'000'000;
  }

 private:
  void restart_timer() { since_ns_.store(clock_.monotonic_ns()); }

  const Clock& clock_;
  const uint32_t concurrency_;
  std::atomic<uint32_t> in_flight_{0};
  // The monotonic time at which the last read completed, or at which the first read after an idle period started.
  std::atomic<int64_t> since_ns_{0};
};

}  // namespace ragfs

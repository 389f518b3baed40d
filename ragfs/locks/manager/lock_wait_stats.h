// LockWaitStats: how often and how long callers have waited for a path lock that another owner held.
//
// The requests that take a free lock are no wait.
// Thread-safety: lock-free; all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>

#include "ragfs/clock.h"

namespace ragfs {

struct LockWaitTotals {
  uint64_t waits = 0;    // that have ended, with or without the lock
  uint64_t wait_ns = 0;  // the total duration of those
  uint64_t waiting = 0;  // callers that wait now
};

class LockWaitStats {
 public:
  // Exists for the duration of one wait. `stats` must outlive it.
  class Timer {
   public:
    explicit Timer(LockWaitStats& stats) : stats_(stats), start_ns_(Clock::system().monotonic_ns()) {
      ++stats_.waiting_;
    }
    ~Timer() {
      stats_.wait_ns_ += static_cast<uint64_t>(Clock::system().monotonic_ns() - start_ns_);
      ++stats_.waits_;
      --stats_.waiting_;
    }
    Timer(const Timer&) = delete;
    Timer& operator=(const Timer&) = delete;

   private:
    LockWaitStats& stats_;
    const int64_t start_ns_;
  };

  void add_to(LockWaitTotals& totals) const {
    totals.waiting += waiting_;
    totals.waits += waits_;
    totals.wait_ns += wait_ns_;
  }

 private:
  std::atomic<uint64_t> waits_{0};
  std::atomic<uint64_t> wait_ns_{0};
  std::atomic<uint64_t> waiting_{0};
};

}  // namespace ragfs

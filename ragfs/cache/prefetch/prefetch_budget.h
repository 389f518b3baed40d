// PrefetchBudget: a token bucket that limits the bytes prefetched per second. It holds at most the bytes of one second.
//
// A file's size is known only after it has been read, so the balance can become negative. Prefetching then pauses until
// the bucket has refilled.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <algorithm>
#include <cstdint>

#include "ragfs/base/sync.h"
#include "ragfs/clock.h"

namespace ragfs {

class PrefetchBudget {
 public:
  PrefetchBudget(uint64_t bytes_per_second, const Clock& clock)
      : rate_(static_cast<double>(bytes_per_second)),
        clock_(clock),
        tokens_(rate_),
        refilled_ns_(clock.monotonic_ns()) {}

  bool has_tokens() {
    MutexLock lock(mutex_);
    refill();
    return tokens_ > 0;
  }
  void spend(uint64_t bytes) {
    MutexLock lock(mutex_);
    refill();
    tokens_ -= static_cast<double>(bytes);
  }

 private:
  void refill() RAGFS_REQUIRES(mutex_) {
    const int64_t now_ns = clock_.monotonic_ns();
    tokens_ = std::min(rate_, tokens_ + rate_ * static_cast<double>(now_ns - refilled_ns_) / kNsPerSec);
    refilled_ns_ = now_ns;
  }

  const double rate_;
  const Clock& clock_;
  Mutex mutex_;
  double tokens_ RAGFS_GUARDED_BY(mutex_);
  int64_t refilled_ns_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs

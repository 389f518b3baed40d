// Backoff: exponentially growing delays between the attempts of an operation.
//
// The mean starts at `first_ms` and doubles up to `max_ms`. Each delay is a random 75 % to 125 % of the mean, so that
// callers that have failed together do not retry together.
// Thread safety: a value type.
#pragma once

#include <algorithm>
#include <cstdint>

#include "ragfs/base/random.h"
#include "ragfs/base/scheduler.h"
#include "ragfs/clock.h"

namespace ragfs {

class Backoff {
 public:
  constexpr Backoff(int64_t first_ms, int64_t max_ms) : first_ms_(first_ms), max_ms_(max_ms) {}

  // Counts a failure, and returns the delay before the next attempt.
  int64_t next_ns() { return delay_ns(++failures_); }
  void reset() { failures_ = 0; }

  // The delay after that many failures in a row, for callers that count them.
  int64_t delay_ns(int64_t failures) const {
    int64_t mean_ms = first_ms_;
    for (; failures > 1 && mean_ms < max_ms_; --failures) mean_ms = std::min(2 * mean_ms, max_ms_);
    const int64_t mean_ns = mean_ms * kNsPerMs;
#if defined(RAGFS_TEST_HOOKS)
    if (Scheduler::current() != nullptr) return mean_ns;  // scripts rely on exact times
#endif
    return mean_ns / 4 * 3 + static_cast<int64_t>(random_u64() % static_cast<uint64_t>(mean_ns / 2 + 1));
  }

 private:
  int64_t first_ms_;
  int64_t max_ms_;
  int64_t failures_ = 0;
};

}  // namespace ragfs

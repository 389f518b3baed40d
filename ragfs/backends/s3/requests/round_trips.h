// RoundTrips: how long the store has recently taken to answer a small request.
//
// Only a request that was sent after the previous sample had ended becomes a sample. One pause of the store or of this
// process therefore gives one slow sample, however many requests it has delayed.
// Thread-safety: lock-free; all methods may be called from any thread.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "ragfs/clock.h"

namespace ragfs::s3 {

// All times are monotonic.
class RoundTrips {
 public:
  // The time of a larger transfer depends on the bandwidth too.
  static constexpr size_t kMaxBytes = size_t{64} << 10;

  void add(int64_t sent_ns, int64_t answered_ns) noexcept {
    int64_t previous_ns = last_answered_ns_.load();
    if (sent_ns < previous_ns || !last_answered_ns_.compare_exchange_strong(previous_ns, answered_ns)) return;
    Sample& sample = samples_[next_++ % samples_.size()];
    sample.duration_ns = answered_ns - sent_ns;
    sample.expires_ns = answered_ns + kLifetimeNs;
  }

  // Returns 0 if there are too few recent samples.
  int64_t median_ns(int64_t now_ns) const {
    std::vector<int64_t> durations_ns;
    for (const Sample& sample : samples_) {
      if (now_ns < sample.expires_ns) durations_ns.push_back(sample.duration_ns);
    }
    if (durations_ns.size() < kMinSamples) return 0;
    std::ranges::sort(durations_ns);
    return durations_ns[(durations_ns.size() - 1) / 2];
  }

 private:
  static constexpr size_t kMinSamples = 7;
  static constexpr size_t kMaxSamples = 11;
  static constexpr int64_t kLifetimeNs = 300 * kNsPerSec;

  struct Sample {
    std::atomic<int64_t> duration_ns{0};
    std::atomic<int64_t> expires_ns{0};
  };

  std::array<Sample, kMaxSamples> samples_;
  std::atomic<size_t> next_{0};
  std::atomic<int64_t> last_answered_ns_{0};
};

}  // namespace ragfs::s3

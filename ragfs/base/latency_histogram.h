// LatencyHistogram: counts latencies in buckets whose bounds are powers of two.
//
// add() makes two relaxed atomic additions to shared memory. Use it for operations that take microseconds or are
// sampled; on the cache hit path, use StripedCounters instead.
// Thread safety: all methods may be called from any thread. A snapshot is not atomic with respect to add().
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <utility>
#include <vector>

#include "ragfs/clock.h"

namespace ragfs {

// Bucket i has the exclusive upper bound 2^(i + 7) ns: 128 ns, 256 ns, ... 137 s. The last bucket is unbounded.
inline constexpr size_t kLatencyBuckets = 32;
constexpr uint64_t latency_bucket_bound_ns(size_t bucket) { return uint64_t{1} << (bucket + 7); }
constexpr size_t latency_bucket_of(uint64_t latency_ns) {
  return std::min<size_t>(static_cast<size_t>(std::bit_width(latency_ns >> 7)), kLatencyBuckets - 1);
}

struct LatencySnapshot {
  uint64_t count = 0;  // number of samples
  uint64_t sum_ns = 0;
  std::array<uint64_t, kLatencyBuckets> buckets{};

  // Returns the upper bound of the bucket that contains the quantile `fraction` (0 to 1), or 0 if there are no samples.
  uint64_t quantile_ns(double fraction) const {
    const auto rank = static_cast<uint64_t>(fraction * static_cast<double>(count));
    uint64_t cumulative = 0;
    for (size_t i = 0; i < kLatencyBuckets; ++i) {
      cumulative += buckets[i];
      if (cumulative > rank || (cumulative == count && count != 0)) return latency_bucket_bound_ns(i);
    }
    return 0;
  }
  // Returns upper bounds in seconds with their cumulative counts, ending with infinity. Each becomes a Prometheus
  // series, so only every second bound is included.
  std::vector<std::pair<double, uint64_t>> exported_buckets() const {
    std::vector<std::pair<double, uint64_t>> exported;
    uint64_t cumulative = 0;
    for (size_t i = 0; i < kLatencyBuckets; ++i) {
      cumulative += buckets[i];
      if (i % 2 == 0) exported.emplace_back(static_cast<double>(latency_bucket_bound_ns(i)) / 1e9, cumulative);
    }
    exported.emplace_back(std::numeric_limits<double>::infinity(), cumulative);
    return exported;
  }
  LatencySnapshot& operator+=(const LatencySnapshot& other) {
    count += other.count;
    sum_ns += other.sum_ns;
    for (size_t i = 0; i < kLatencyBuckets; ++i) buckets[i] += other.buckets[i];
    return *this;
  }
};

class LatencyHistogram {
 public:
  // A negative latency counts as 0.
  void add(int64_t latency_ns) noexcept {
    const auto value = static_cast<uint64_t>(std::max<int64_t>(latency_ns, 0));
    sum_ns_.fetch_add(value, std::memory_order_relaxed);
    buckets_[latency_bucket_of(value)].fetch_add(1, std::memory_order_relaxed);
  }
  LatencySnapshot snapshot() const noexcept {
    LatencySnapshot out;
    for (size_t i = 0; i < kLatencyBuckets; ++i) {
      out.buckets[i] = buckets_[i].load(std::memory_order_relaxed);
      out.count += out.buckets[i];
    }
    out.sum_ns = sum_ns_.load(std::memory_order_relaxed);
    return out;
  }

 private:
  std::atomic<uint64_t> sum_ns_{0};
  std::array<std::atomic<uint64_t>, kLatencyBuckets> buckets_{};
};

// Records its own lifetime in `histogram`. With nullptr, it does nothing and does not read the clock.
class LatencyTimer {
 public:
  explicit LatencyTimer(LatencyHistogram* histogram)
      : histogram_(histogram), start_ns_(histogram == nullptr ? 0 : Clock::system().monotonic_ns()) {}
  ~LatencyTimer() {
    if (histogram_ != nullptr) histogram_->add(Clock::system().monotonic_ns() - start_ns_);
  }
  LatencyTimer(const LatencyTimer&) = delete;
  LatencyTimer& operator=(const LatencyTimer&) = delete;

 private:
  LatencyHistogram* const histogram_;
  const int64_t start_ns_;
};

}  // namespace ragfs

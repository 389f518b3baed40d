// TouchFilter: remembers approximately which keys were evicted before. SecondTier admits those keys to disk.
//
// Each slot holds one fingerprint. A new key overwrites the slot's previous key, so old keys are forgotten without any
// cleanup. The false positive rate is 1 in 32,768.
//
// Thread-safety: lock-free; touch() may be called from any thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <vector>

namespace ragfs {

class TouchFilter {
 public:
  // Allocates about `objects` slots of 2 bytes each, at most 16 Mi slots.
  explicit TouchFilter(uint64_t objects)
      : slots_(std::bit_ceil(std::clamp<uint64_t>(objects, 1024, uint64_t{1} << 24))) {}

  // Records the hash and returns true if it was already present.
  bool touch(uint64_t hash) noexcept {
    std::atomic<uint16_t>& slot = slots_[(hash >> 16) & (slots_.size() - 1)];
    // The lowest bit is set so that no fingerprint equals 0, the value of an empty slot.
    const auto fingerprint = static_cast<uint16_t>((hash & 0xffff) | 1);
    return slot.exchange(fingerprint, std::memory_order_relaxed) == fingerprint;
  }

 private:
  std::vector<std::atomic<uint16_t>> slots_;
};

}  // namespace ragfs

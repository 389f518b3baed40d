// StripedCounters: exact event counters without contention between threads.
//
// Each thread adds to its own stripe (thread_slot.h), so counting on the cache hit path is a plain load and store.
// read() sums the stripes. It gives no consistent view of several counters, and counters cannot be used as gauges.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

#include "ragfs/base/thread_slot.h"

namespace ragfs {

template <size_t kCount>
class StripedCounters {
 public:
  [[gnu::always_inline]] void add(size_t counter, uint64_t delta = 1) noexcept {
    const size_t slot = thread_slot();
    add_in_slot(stripes_[slot].values[counter], slot, delta);
  }
  uint64_t read(size_t counter) const noexcept {
    uint64_t sum = 0;
    for (const Stripe& stripe : stripes_) sum += stripe.values[counter].load(std::memory_order_relaxed);
    return sum;
  }

 private:
  struct alignas(64) Stripe {
    std::array<std::atomic<uint64_t>, kCount> values{};
  };
  std::array<Stripe, kThreadSlots + 1> stripes_;  // the last is shared by threads without an exclusive slot
};

}  // namespace ragfs

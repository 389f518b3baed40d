// HangWatch: records the start times of system calls in flight. A hung disk returns no error, so it can only be
// detected by the age of these calls.
//
// Thread-safety: lock-free; all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

#include "ragfs/clock.h"

namespace ragfs {

class HangWatch {
 public:
  // Registers a call for the lifetime of this object. If all slots are in use, the call is not tracked.
  class Call {
   public:
    Call(HangWatch& watch, const Clock& clock) : slot_(watch.claim(clock.monotonic_ns())) {}
    ~Call() {
      if (slot_ != nullptr) slot_->store(0, std::memory_order_release);
    }
    Call(const Call&) = delete;
    Call& operator=(const Call&) = delete;

   private:
    std::atomic<int64_t>* slot_;
  };

  // True if a call has been running for more than `limit_ns`.
  bool has_hung_call(int64_t now_ns, int64_t limit_ns) const {
    for (const auto& slot : slots_) {
      const int64_t began = slot.load(std::memory_order_acquire);
      if (began != 0 && now_ns - began > limit_ns) return true;
    }
    return false;
  }

 private:
  std::atomic<int64_t>* claim(int64_t now_ns) {
    for (auto& slot : slots_) {
      int64_t free = 0;
      if (slot.load(std::memory_order_relaxed) == 0 && slot.compare_exchange_strong(free, now_ns)) return &slot;
    }
    return nullptr;
  }
  std::array<std::atomic<int64_t>, 64> slots_{};  // monotonic start time of a call in ns; 0 = free
};

}  // namespace ragfs

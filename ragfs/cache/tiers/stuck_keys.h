// StuckKeys: the keys whose gets keep timing out in a provider that the circuit breaker leaves in use.
//
// After three such timeouts, a key is bypassed for five seconds. Each further timeout starts another pause, and an
// answer ends it. Timeouts in quick succession without any success in between count once, because they open the
// breaker. Bounds: 1,024 keys; a key may replace another one. Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"

namespace ragfs {

class StuckKeys {
 public:
  // Failures that are less than `burst_ms` apart would open the breaker.
  explicit StuckKeys(int64_t burst_ms) : burst_ms_(burst_ms) {}

  bool is_bypassed(uint64_t key_hash) const {
    const Slot& slot = slots_[key_hash % kSlots];
    if (slot.key_hash.load(std::memory_order_relaxed) != key_hash) return false;
    const MutexLock lock(mutex_);
    return slot.timeouts >= kTimeoutsToBypass && !slot.pause_end.expired();
  }

  // `successes`: the number of successful calls and probes of the provider so far.
  void on_timeout(uint64_t key_hash, uint64_t successes) {
    Slot& slot = slots_[key_hash % kSlots];
    const MutexLock lock(mutex_);
    if (slot.key_hash.exchange(key_hash) != key_hash) slot.timeouts = 0;
    if (slot.timeouts == 0 || successes != slot.successes || slot.burst_end.expired()) ++slot.timeouts;
    slot.successes = successes;
    slot.burst_end = Deadline::in_ms(burst_ms_);
    slot.pause_end = Deadline::in_ms(kPauseMs);
  }

  void on_answer(uint64_t key_hash) {
    std::atomic<uint64_t>& stored = slots_[key_hash % kSlots].key_hash;
    if (stored.load(std::memory_order_relaxed) == key_hash) stored = 0;
  }

 private:
  static constexpr size_t kSlots = 1'024;
  static constexpr uint64_t kTimeoutsToBypass = 3;
  static constexpr int64_t kPauseMs = 5'000;

  struct Slot {
    std::atomic<uint64_t> key_hash{0};  // the other fields need mutex_
    uint64_t timeouts = 0;
    uint64_t successes = 0;
    Deadline burst_end;
    Deadline pause_end;
  };

  const int64_t burst_ms_;
  mutable Mutex mutex_;
  std::array<Slot, kSlots> slots_;
};

}  // namespace ragfs

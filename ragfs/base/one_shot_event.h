// OneShotEvent: an event that is set once and awaited by many threads, each with its own deadline. It cannot be reset.
//
// It hands one result to many waiters, such as the followers of a single-flight read. It uses futex(2) directly,
// because the waiters of a condition variable would all contend for its mutex after waking. set() wakes only a few
// waiters, and each woken waiter wakes the one that has waited longest. This keeps run queues short and the order FIFO:
// with 1,000 waiters on two CPUs, the last one runs after 2 ms instead of 6 ms.
// Thread safety: all methods may be called from any thread; the object must outlive the calls. Writes made before set()
// are visible to every thread that sees the event as set.
#pragma once

#include <atomic>
#include <cstdint>

#include "ragfs/context.h"

namespace ragfs {

class OneShotEvent {
 public:
  OneShotEvent() = default;
  OneShotEvent(const OneShotEvent&) = delete;
  OneShotEvent& operator=(const OneShotEvent&) = delete;

  bool is_set() const noexcept { return state_.load(std::memory_order_acquire) == kSet; }
  // Wakes all waiters. Idempotent.
  void set() noexcept;
  // Returns true as soon as the event is set, or false on timeout.
  bool wait_until(Deadline deadline) noexcept;

 private:
  // Transitions: kUnset -> kHasWaiters -> kSet, or kUnset -> kSet. set() makes a system call only in kHasWaiters.
  static constexpr uint32_t kUnset = 0;
  static constexpr uint32_t kHasWaiters = 1;
  static constexpr uint32_t kSet = 2;
  static constexpr int kInitialWakeups = 4;

  void wake(int waiters) noexcept;

  std::atomic<uint32_t> state_{kUnset};
};

}  // namespace ragfs

#include "ragfs/base/one_shot_event.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <ctime>

#include "ragfs/base/scheduler.h"

namespace ragfs {
namespace {

static_assert(sizeof(std::atomic<uint32_t>) == sizeof(uint32_t), "a futex is a plain 32-bit word");

// Sleeps while `word` is `value`, at most until the deadline. May wake early.
void sleep_while(std::atomic<uint32_t>& word, uint32_t value, Deadline deadline) noexcept {
  constexpr int64_t kNsPerSecond = 1'000'000'000;
  timespec until{};
  until.tv_sec = deadline.at_monotonic_ns() / kNsPerSecond;
  until.tv_nsec = deadline.at_monotonic_ns() % kNsPerSecond;
  // The bitset form takes an absolute time.
  ::syscall(SYS_futex, &word, FUTEX_WAIT_BITSET_PRIVATE, value, deadline.is_never() ? nullptr : &until, nullptr,
            FUTEX_BITSET_MATCH_ANY);
}

}  // namespace

void OneShotEvent::set() noexcept {
  if (state_.exchange(kSet, std::memory_order_acq_rel) == kHasWaiters) wake(kInitialWakeups);
  scheduler_hooks::wake(this);  // for tests: wakes the threads that wait in a Scheduler
}

void OneShotEvent::wake(int waiters) noexcept {
  ::syscall(SYS_futex, &state_, FUTEX_WAKE_PRIVATE, waiters, nullptr, nullptr, 0);
}

bool OneShotEvent::wait_until(Deadline deadline) noexcept {
#if defined(RAGFS_TEST_HOOKS)
  if (auto* const scheduler = Scheduler::current(); scheduler != nullptr) {
    while (!is_set() && scheduler->wait_for(this, deadline.at_monotonic_ns())) {
    }
    return is_set();
  }
#endif
  bool slept = false;
  uint32_t state = state_.load(std::memory_order_acquire);
  while (state != kSet) {
    if (state == kUnset && !state_.compare_exchange_weak(state, kHasWaiters, std::memory_order_acquire)) continue;
    if (deadline.expired()) return is_set();
    sleep_while(state_, kHasWaiters, deadline);
    slept = true;
    state = state_.load(std::memory_order_acquire);
  }
  // Continue the chain of wakeups. A woken waiter always sees kSet and gets here, even if its deadline has passed, so
  // the chain cannot break. No thread starts to sleep after set(), so the chain ends when no waiter is left.
  if (slept) wake(1);
  return true;
}

}  // namespace ragfs

#include "ragfs/locks/leases/lock_steps.h"

#include <algorithm>
#include <atomic>
#include <vector>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/thread_pool.h"

namespace ragfs {

void run_lock_steps(size_t count, size_t max_threads, const std::function<void(size_t)>& step) {
  const InterruptScope* const caller = InterruptScope::current();
  const auto is_caller_interrupted = [caller] { return caller != nullptr && caller->interrupted(); };
  // After an interrupt, only this thread has the grace period in which to release locks.
  const size_t threads = is_caller_interrupted() ? 1 : std::min(count, max_threads);
  if (threads <= 1) {
    for (size_t i = 0; i < count; ++i) step(i);
    return;
  }
  std::atomic<size_t> next{0};
  std::atomic<size_t> unfinished{count};
  OneShotEvent finished;
  const auto run_steps = [&] {
    for (size_t i = next++; i < count; i = next++) {
      step(i);
      if (--unfinished == 0) finished.set();
    }
  };
  ThreadPool helpers({.name = "ragfs-locks", .max_threads = threads - 1}, [&] {
    const InterruptScope scope(is_caller_interrupted);
    run_steps();
  });
  for (size_t i = 1; i < threads; ++i) (void)helpers.wake();  // without helpers, this thread runs all steps
  run_steps();
  (void)wait_interruptibly(finished, Deadline::never());  // stop() alone would not notice an interrupt
  helpers.stop();
}

LockOutcome run_until_conflict(size_t count, size_t max_threads, const std::function<LockOutcome(size_t)>& step) {
  if (count == 1) return step(0);
  std::vector<LockOutcome> outcomes(count);
  std::atomic<bool> has_failed{false};
  run_lock_steps(count, max_threads, [&](size_t i) {
    if (has_failed) return;
    outcomes[i] = step(i);
    if (!is_free(outcomes[i])) has_failed = true;
  });
  return has_failed ? std::move(*std::ranges::find_if_not(outcomes, is_free)) : LockOutcome();
}

}  // namespace ragfs

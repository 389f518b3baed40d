#include "ragfs/locks/manager/lock_steps.h"

#include <algorithm>
#include <atomic>
#include <vector>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/parallel_loop.h"

namespace ragfs {

void run_lock_steps(size_t count, size_t max_threads, const std::function<void(size_t)>& step) {
  // If this thread's call has been interrupted, run all steps on this thread. The steps may have to release locks, and
  // an interrupted thread is allowed a short wait for the backend to do so (interrupt.h). Helper threads would not get
  // that time.
  const size_t threads = has_noticed_interrupt() ? 1 : max_threads;
  parallel_for("ragfs-locks", count, threads, step);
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

#include "ragfs/base/sync.h"

#include <chrono>

namespace ragfs {

bool CondVar::wait_until(Mutex& mutex, Deadline deadline) {
#if defined(RAGFS_TEST_HOOKS)
  if (auto* const scheduler = Scheduler::current(); scheduler != nullptr) {
    // No notification is lost between these two calls: the scheduler switches threads only when this one blocks.
    mutex.unlock();
    const bool woken = scheduler->wait_for(this, deadline.at_monotonic_ns());
    mutex.lock();
    return woken;
  }
#endif
  std::unique_lock<std::mutex> lock(mutex.mutex_, std::adopt_lock);
  bool in_time = true;
  if (deadline.is_never()) {
    condition_.wait(lock);
  } else {
    // steady_clock is CLOCK_MONOTONIC on Linux, the clock that Deadline counts in.
    const std::chrono::steady_clock::time_point until{std::chrono::nanoseconds(deadline.at_monotonic_ns())};
    in_time = condition_.wait_until(lock, until) == std::cv_status::no_timeout;
  }
  lock.release();  // the caller keeps the mutex locked
  return in_time;
}

}  // namespace ragfs

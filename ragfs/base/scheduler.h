// Scheduler: lets a simulation control the order of threads, the time and the random numbers.
//
// Clock, random_u64(), the synchronization primitives and Thread call it. The implementation is in tests/support/hooks.
// Without RAGFS_TEST_HOOKS the class does not exist, and the hooks below are the plain operations.
// Thread safety: only the running thread may call methods.
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>

namespace ragfs {

#if defined(RAGFS_TEST_HOOKS)

class Scheduler {
 public:
  struct ThreadState;
  static constexpr int64_t kNever = std::numeric_limits<int64_t>::max();

  virtual ~Scheduler() = default;

  // Returns the scheduler that controls the calling thread, or nullptr.
  static Scheduler* current() noexcept { return current_; }

  virtual int64_t monotonic_ns() = 0;
  virtual int64_t wall_ns() = 0;
  virtual uint64_t random() = 0;
  // Blocks until wake(event) or the deadline. `event` is any address that identifies the wait. Returns false on
  // timeout.
  virtual bool wait_for(const void* event, int64_t until_ns) = 0;
  // Makes up to `max_waiters` threads that wait for `event` runnable, oldest first. Does not switch.
  virtual void wake(const void* event, size_t max_waiters) = 0;
  // Registers a thread that is about to be started. The scheduler owns the result.
  virtual ThreadState* add_thread(const char* name) = 0;
  // A new thread calls this first; it blocks until the thread is scheduled.
  virtual void enter_thread(ThreadState* state) = 0;
  // A thread calls this last; it wakes joiners and switches to the next thread.
  virtual void exit_thread(ThreadState* state) = 0;
  // Unregisters a thread that could not be started.
  virtual void cancel_thread(ThreadState* state) = 0;
  virtual bool has_exited(const ThreadState* state) const = 0;

 protected:
  inline static constinit thread_local Scheduler* current_ = nullptr;
};

#endif

// The primitives of sync.h call these, so that a controlled thread blocks in the scheduler instead of the kernel.
namespace scheduler_hooks {

template <typename M>
void lock(M& mutex) {
#if defined(RAGFS_TEST_HOOKS)
  if (auto* const scheduler = Scheduler::current(); scheduler != nullptr) {
    while (!mutex.try_lock()) scheduler->wait_for(&mutex, Scheduler::kNever);
    return;
  }
#endif
  mutex.lock();
}

template <typename M>
void lock_shared(M& mutex) {
#if defined(RAGFS_TEST_HOOKS)
  if (auto* const scheduler = Scheduler::current(); scheduler != nullptr) {
    while (!mutex.try_lock_shared()) scheduler->wait_for(&mutex, Scheduler::kNever);
    return;
  }
#endif
  mutex.lock_shared();
}

// Call after `event` has occurred, such as an unlock or a notification.
inline void wake([[maybe_unused]] const void* event, [[maybe_unused]] size_t max_waiters = SIZE_MAX) {
#if defined(RAGFS_TEST_HOOKS)
  if (auto* const scheduler = Scheduler::current(); scheduler != nullptr) {
    scheduler->wake(event, max_waiters);
  }
#endif
}

}  // namespace scheduler_hooks

}  // namespace ragfs

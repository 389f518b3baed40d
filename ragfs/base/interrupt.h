// InterruptScope: applies a Cancellation (ragfs/context.h) to a thread's waits for servers and locks.
//
// The owner of a Cancellation chooses its effect, and may choose both:
// - In a Context, it stops the call between two steps. A request that has been sent still gets its response.
// - In an InterruptScope, it abandons the current wait. The thread is then "interrupted".
// The scope belongs to a thread and not to a Context, because lock stores, queue stores and mounting take no Context.
// Without a scope, the waits below are ordinary waits. Within one, they check for a cancellation every 100 ms.
//
// To the interrupted code, an interrupt looks like a timeout, so a mutation gets an unknown outcome. The wait that
// notices the interrupt ends at once. Later waits get a grace period of 400 ms in total, in which the call can roll
// back and release its locks if the server responds.
// Thread-safety: a scope stays on its thread. Other threads may use the result of thread_cancellation().
#pragma once

#include <functional>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sync.h"
#include "ragfs/context.h"

namespace ragfs {

class InterruptScope {
 public:
  // `cancellation` must outlive the scope.
  explicit InterruptScope(const Cancellation& cancellation);
  // For a cause that must be polled, such as Python's signals.
  // `check` returns true to interrupt, and is not called again after that. It runs on this thread, with no mutex held
  // and outside any DeferFork, so it may take Python's GIL. It must not throw. Scopes may nest; the innermost applies.
  explicit InterruptScope(std::function<bool()> check);
  ~InterruptScope();
  InterruptScope(const InterruptScope&) = delete;
  InterruptScope& operator=(const InterruptScope&) = delete;

  // Whether the check has returned true. Does not call it.
  bool interrupted() const { return noticed_.is_requested(); }

 private:
  friend const Cancellation* thread_cancellation();
  friend bool is_interrupted();
  friend bool should_abandon_wait();
  friend Deadline next_interrupt_check(Deadline deadline);

  const std::function<bool()> check_;
  InterruptScope* const outer_;
  Deadline next_event_;   // the next check; after an interrupt, the end of the grace period
  Cancellation noticed_;  // requested when the check returns true
};

// Suspends the scopes of this thread, for work that must finish even after an interrupt.
class UninterruptibleScope {
 public:
  UninterruptibleScope();
  ~UninterruptibleScope();
  UninterruptibleScope(const UninterruptibleScope&) = delete;
  UninterruptibleScope& operator=(const UninterruptibleScope&) = delete;

 private:
  InterruptScope* const suspended_;
};

// For threads that work for this one: requested when this thread notices an interrupt. It lives as long as the
// innermost scope. Returns nullptr if there is none.
const Cancellation* thread_cancellation();
// Like is_interrupted(), but never calls the check, so the caller may hold a mutex.
bool has_noticed_interrupt();

// The functions below may call the check, so the caller must hold no mutex other than `mutex`.

// For long computations: whether this thread has been interrupted. Stays true.
bool is_interrupted();
// For loops that wait: true when it notices the interrupt, and again from the end of the grace period on.
bool should_abandon_wait();
// The time until which such a loop may sleep: `deadline`, or earlier if should_abandon_wait() is due before it.
Deadline next_interrupt_check(Deadline deadline);

// Like the wait_until() of their first argument, but an interrupt counts as a timeout.
bool wait_interruptibly(CondVar& condition, Mutex& mutex, Deadline deadline) RAGFS_REQUIRES(mutex);
bool wait_interruptibly(OneShotEvent& event, Deadline deadline);
// Waits for poll(2) `events`, or for an error that the next I/O call will report. False on timeout or interrupt.
bool wait_for_socket(int fd, short events, Deadline deadline);

}  // namespace ragfs

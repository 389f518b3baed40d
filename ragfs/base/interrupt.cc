#include "ragfs/base/interrupt.h"

#include <poll.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <utility>

#include "ragfs/base/fork_guard.h"

namespace ragfs {
namespace {

constexpr int64_t kInterruptCheckMs = 100;
constexpr int64_t kInterruptGraceMs = 400;

constinit thread_local InterruptScope* innermost_scope = nullptr;

// Rounds up, so that the last millisecond is not spent in a busy loop.
int poll_timeout_ms(Deadline deadline) {
  if (deadline.is_never()) return -1;
  return static_cast<int>(std::min<int64_t>((deadline.remaining_ns() + kNsPerMs - 1) / kNsPerMs, INT_MAX));
}

}  // namespace

InterruptScope::InterruptScope(std::function<bool()> check)
    : check_(std::move(check)),
      outer_(std::exchange(innermost_scope, this)),
      next_event_(Deadline::in_ms(kInterruptCheckMs)) {}

InterruptScope::InterruptScope(const Cancellation& cancellation)
    : InterruptScope([&cancellation] { return cancellation.is_requested(); }) {}

InterruptScope::~InterruptScope() { innermost_scope = outer_; }

UninterruptibleScope::UninterruptibleScope() : suspended_(std::exchange(innermost_scope, nullptr)) {}

UninterruptibleScope::~UninterruptibleScope() { innermost_scope = suspended_; }

const Cancellation* thread_cancellation() { return innermost_scope != nullptr ? &innermost_scope->noticed_ : nullptr; }

bool has_noticed_interrupt() { return innermost_scope != nullptr && innermost_scope->interrupted(); }

bool is_interrupted() {
  InterruptScope* const scope = innermost_scope;
  if (scope == nullptr) return false;
  // The check may take Python's GIL, which would deadlock inside a DeferFork: os.fork() holds the GIL while it waits.
  if (!scope->interrupted() && scope->next_event_.expired() && !DeferFork::is_active()) {
    innermost_scope = nullptr;  // the check may call this library
    if (scope->check_()) scope->noticed_.request();
    innermost_scope = scope;
    scope->next_event_ = Deadline::in_ms(scope->interrupted() ? kInterruptGraceMs : kInterruptCheckMs);
  }
  return scope->interrupted();
}

bool should_abandon_wait() {
  const InterruptScope* const scope = innermost_scope;
  if (scope == nullptr) return false;
  return scope->interrupted() ? scope->next_event_.expired() : is_interrupted();
}

Deadline next_interrupt_check(Deadline deadline) {
  const InterruptScope* const scope = innermost_scope;
  // The check cannot run inside a DeferFork, so waking up for it would cause a busy loop.
  if (scope == nullptr || DeferFork::is_active()) return deadline;
  return Deadline::earlier(deadline, scope->next_event_);
}

bool wait_interruptibly(CondVar& condition, Mutex& mutex, Deadline deadline) {
  if (condition.wait_until(mutex, next_interrupt_check(deadline))) {
    if (!next_interrupt_check(Deadline::never()).expired()) return true;  // frequent wakeups must not delay the check
  } else if (innermost_scope == nullptr || deadline.expired()) {
    return false;
  }
  // The check is due, or the grace period has ended. The check must run with no mutex held.
  mutex.unlock();
  const bool abandon = should_abandon_wait();
  mutex.lock();
  return !abandon;  // as a spurious wakeup, because a notification may have been missed meanwhile
}

bool wait_interruptibly(OneShotEvent& event, Deadline deadline) {
  while (!event.wait_until(next_interrupt_check(deadline))) {
    if (innermost_scope == nullptr || deadline.expired() || should_abandon_wait()) return false;
  }
  return true;
}

bool wait_for_socket(int fd, short events, Deadline deadline) {
  pollfd socket{.fd = fd, .events = events, .revents = 0};
  while (true) {
    const int ready = ::poll(&socket, 1, poll_timeout_ms(next_interrupt_check(deadline)));
    if (ready > 0 || (ready < 0 && errno != EINTR)) return true;
    if (deadline.expired() || should_abandon_wait()) return false;
  }
}

}  // namespace ragfs

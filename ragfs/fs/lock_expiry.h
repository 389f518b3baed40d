// LockExpiry: the time until which a mutation may rely on a path lock that is shared with other processes.
//
// Renewals move that time forward, so it cannot be a Context::deadline. A backend calls check_lock() before each step
// that changes stored data, and waits for a reply only until lock_deadline().
// Thread safety: may be used from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <utility>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

class LockExpiry {
 public:
  // `look_up` returns the current expiry without I/O.
  explicit LockExpiry(std::function<Deadline()> look_up) : look_up_(std::move(look_up)) {}

  // Once the result has expired, it stays so: the lock may have had another holder before a late renewal.
  Deadline get() const {
    const Deadline expiry = has_expired_ ? Deadline::at_ns(0) : look_up_();
    if (expiry.expired()) has_expired_ = true;
    return expiry;
  }

 private:
  const std::function<Deadline()> look_up_;
  mutable std::atomic<bool> has_expired_{false};
};

// Never expires if the call holds no shared path lock.
inline Deadline lock_deadline(const HeldLocks& locks) {
  return locks.path_expiry != nullptr ? locks.path_expiry->get() : Deadline::never();
}

// Errors: lock_conflict if the call's path lock has expired.
// If it is inlined in a sanitizer build, GCC 12 gives a false -Warray-bounds warning.
[[gnu::noinline]] inline Result<void> check_lock(const HeldLocks& locks) {
  if (!lock_deadline(locks).expired()) return {};
  return fail_client_safe(ErrorCode::lock_conflict, "the operation was stopped, because its path lock has expired");
}

inline Result<void> check_lock(const Context& ctx) { return check_lock(ctx.locks); }

}  // namespace ragfs

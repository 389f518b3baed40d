// LockTimeout: the time until which one acquisition waits.
//
// Normally, an acquisition waits until the caller's timeout. There is one exception. The tokens of a killed process
// remain until they expire, and after a restart OpenViking resumes that process's jobs without waiting for their locks,
// so the jobs would fail. An acquisition therefore waits beyond its timeout for a token that may be an orphan, which
// means that its process may have been killed (LockConflict::may_be_orphan). It never takes such a lock before the
// token expires.
// Thread-safety: a value.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>

#include "ragfs/context.h"
#include "ragfs/locks/manager/lock_request.h"

namespace ragfs {

class LockTimeout {
 public:
  explicit LockTimeout(int64_t timeout_ms) : requested_(Deadline::in_ms(timeout_ms)) {}

  // Call this after each attempt that has met a conflict.
  void on_conflict(const LockConflict& conflict) {
    if (conflict.may_be_orphan) {
      extended_ = Deadline::in_ms(kExtensionMs);
      orphan_owner_ = conflict.owner;
    } else if (conflict.owner == orphan_owner_) {
      extended_ = Deadline::at_ns(0);  // the token was renewed or taken over, so its holder is running
    }
  }

  Deadline deadline() const {
    return Deadline::at_ns(std::max(requested_.at_monotonic_ns(), extended_.at_monotonic_ns()));
  }

 private:
  // After each conflict with a token that a killed process may have left, the acquisition keeps waiting for at least
  // this long. That is longer than any polling interval, so the wait lasts until that token expires. It also gives the
  // other calls that have waited for the same token time to take and release the lock in turn.
  static constexpr int64_t kExtensionMs = 5'000;

  Deadline requested_;
  Deadline extended_ = Deadline::at_ns(0);
  std::string orphan_owner_;
};

}  // namespace ragfs

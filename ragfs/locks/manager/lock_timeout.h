// LockTimeout: the time until which one acquisition waits.
//
// That is the caller's timeout, with one exception. A killed process leaves its tokens until they expire, and
// OpenViking resumes its jobs without waiting for their locks. An acquisition therefore also waits for a token that
// may be an orphan (LockConflict::may_be_orphan). It never takes such a token before it expires.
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
      extended_ = Deadline::at_ns(0);  // the token was renewed or adopted, so its holder is running
    }
  }

  Deadline deadline() const {
    return Deadline::at_ns(std::max(requested_.at_monotonic_ns(), extended_.at_monotonic_ns()));
  }

 private:
  // Longer than any polling interval. It also lets the waiters that an orphan has gathered take their turns.
  static constexpr int64_t kExtensionMs = 5'000;

  Deadline requested_;
  Deadline extended_ = Deadline::at_ns(0);
  std::string orphan_owner_;
};

}  // namespace ragfs

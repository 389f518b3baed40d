// LockDeadline: the time until which a mutation may rely on a path lock that OpenViking's bundled module manages.
//
// The package passes it in the context of one mutation, and sets it after the grant and each renewal of the lock.
// Thread safety: may be used from any thread.
#pragma once

#include <atomic>
#include <cstdint>

#include "ragfs/context.h"
#include "ragfs/fs/lock_expiry.h"

namespace ragfs::python {

class LockDeadline {
 public:
  LockDeadline() : expiry_([this] { return Deadline::at_ns(at_ns_); }) {}

  // `seconds` counts from now.
  void set(double seconds) { at_ns_ = Deadline::in_ns(static_cast<int64_t>(seconds * 1e9)).at_monotonic_ns(); }
  const LockExpiry& expiry() const { return expiry_; }

 private:
  std::atomic<int64_t> at_ns_{Deadline::never().at_monotonic_ns()};
  const LockExpiry expiry_;
};

}  // namespace ragfs::python

// EpochSource: the interface through which a coherence domain obtains epochs and the permission to change a backend.
// RecoveryManager (recovery/recovery_manager.h) implements it.
//
// A domain without an EpochSource, as in tests and tools, uses random epochs and may change every backend.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

struct BackendDomain;

class EpochSource {
 public:
  virtual ~EpochSource() = default;
  // Called after the domain has ended its epoch; the cache is bypassed until the next one begins. Returns the next
  // epoch if that requires no I/O. Otherwise returns 0 and calls EpochState::begin() later. Does not block.
  virtual uint64_t next_epoch() = 0;
  // Called when the provider responds again after an outage. Does not block.
  virtual void provider_reconnected() {}
  // Called before the first mutation of a backend, and again after MutationGate::close() has revoked the admissions.
  // An error rejects the mutation.
  // Errors: read_only (the message names the process that holds the backend), those of the state directory.
  virtual Result<void> admit(const BackendDomain& backend) = 0;
  // The same for a child of fork(). It must not take a lock that a thread of the parent may have held.
  virtual Result<void> admit_in_child(const BackendDomain& /*backend*/) const {
    return fail(ErrorCode::read_only, "a child of fork() may not change files through its parent's cache");
  }
};

}  // namespace ragfs

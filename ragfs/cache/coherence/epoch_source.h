// EpochSource: what a coherence domain asks of the life that it belongs to (lives/life.h): the next epoch, and leave to
// change a backend.
//
// A domain without an EpochSource (tests, tools) gives itself random epochs and may change everything.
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
  // The domain has left its epoch. The next one when it can be had without asking anybody; else 0, and the source calls
  // EpochState::begin() when it has one. Does not block.
  virtual uint64_t next_epoch() = 0;
  // The provider answers again after a time in which it did not. Does not block.
  virtual void provider_returned() {}
  // Before the first mutation of a backend, and before the first one after a close. Errors: read_only (another process
  // holds the backend: the message names it), those of the state directory: nothing may be changed then.
  virtual Result<void> admit(const BackendDomain& backend) = 0;
  // The same in a child of fork(), where nothing may be used that another thread of the parent can have locked.
  virtual Result<void> admit_in_child(const BackendDomain& /*backend*/) const {
    return fail(ErrorCode::read_only, "a child of fork() may not change files through its parent's cache");
  }
};

}  // namespace ragfs

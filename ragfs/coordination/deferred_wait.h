// DeferredWait: the time until which a request of an acknowledged mutation may still reach the backend.
//
// A kept IntentLock guards such a request, but a ring is lost with its last process and at a change of the epoch. This
// process therefore waits for that time before it leaves the ring, and before it writes in another epoch.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <cstdint>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"

namespace ragfs {

class DeferredWait {
 public:
  // `epoch`: the one whose log has the kept lock.
  void extend(uint64_t epoch, Deadline end) {
    const MutexLock lock(mutex_);
    if (epoch != epoch_) end_of_earlier_epochs_ = end_;
    epoch_ = epoch;
    if (end.at_monotonic_ns() > end_.at_monotonic_ns()) end_ = end;
  }

  // Both return a time in the past if there is nothing to wait for.
  Deadline end() const {
    const MutexLock lock(mutex_);
    return end_;
  }
  // Considers only the requests that the log of `epoch` does not guard.
  Deadline end_in(uint64_t epoch) const {
    const MutexLock lock(mutex_);
    return epoch == epoch_ ? end_of_earlier_epochs_ : end_;
  }

 private:
  mutable Mutex mutex_;
  uint64_t epoch_ RAGFS_GUARDED_BY(mutex_) = 0;  // of the last extend()
  Deadline end_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
  Deadline end_of_earlier_epochs_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
};

}  // namespace ragfs

// DeferredWait: the time until which a request of a finished mutation may still reach the backend.
//
// A kept IntentLock guards such a request, but only within its log:
// - Any log is lost at a change of the epoch. Every process that has seen the lock therefore waits for its expiry
//   before it writes in another epoch.
// - A ring is also lost with its last process. The process that has kept the lock therefore stays until its expiry.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <cstdint>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"

namespace ragfs {

class DeferredWait {
 public:
  // For a kept lock of any process, in the log of `epoch`.
  void on_kept_lock(uint64_t epoch, Deadline expiry) {
    const MutexLock lock(mutex_);
    if (epoch != epoch_) end_of_earlier_epochs_ = end_;
    epoch_ = epoch;
    end_ = later(end_, expiry);
  }
  // The expiry of the locks that the log of `epoch` lacks. It is in the past if there are none.
  Deadline end_in(uint64_t epoch) const {
    const MutexLock lock(mutex_);
    return epoch == epoch_ ? end_of_earlier_epochs_ : end_;
  }

  // For a lock that this process has kept in a ring.
  void stay_until(Deadline expiry) {
    const MutexLock lock(mutex_);
    end_of_stay_ = later(end_of_stay_, expiry);
  }
  // It is in the past if the process may leave the ring.
  Deadline end_of_stay() const {
    const MutexLock lock(mutex_);
    return end_of_stay_;
  }

 private:
  static Deadline later(Deadline a, Deadline b) { return a.at_monotonic_ns() > b.at_monotonic_ns() ? a : b; }

  mutable Mutex mutex_;
  uint64_t epoch_ RAGFS_GUARDED_BY(mutex_) = 0;  // of the last on_kept_lock()
  Deadline end_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
  Deadline end_of_earlier_epochs_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
  Deadline end_of_stay_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
};

}  // namespace ragfs

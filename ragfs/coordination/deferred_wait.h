// DeferredWait: remembers until when a request of a finished mutation may still reach the backend.
//
// Such a late request could undo a later write. The mutation therefore leaves its IntentLock in the log until the lock
// expires; this is a "kept" lock. But the lock disappears if its log is lost, so processes wait in these two cases:
// - When the epoch changes, the new log lacks the lock. Every process that has seen the lock therefore waits for the
//   lock's expiry before it writes in another epoch.
// - A ring (the log in shared memory) is freed when its last process exits. The process that has kept the lock
//   therefore does not exit before the lock's expiry.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <cstdint>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"

namespace ragfs {

class DeferredWait {
 public:
  // Records that some process has left a lock in the log of `epoch` after its mutation ended (a "kept" lock), and that
  // this lock ends at `expiry`.
  void on_kept_lock(uint64_t epoch, Deadline expiry) {
    const MutexLock lock(mutex_);
    if (epoch != epoch_) end_of_earlier_epochs_ = end_;
    epoch_ = epoch;
    end_ = later(end_, expiry);
  }
  // Returns the time before which this process must not write in `epoch`. Until then, a delayed request of a mutation
  // that has finished in another epoch may still reach the backend, and the lock that guards against this request is
  // only in that other epoch's log. The time is in the past if this process has seen no such lock.
  Deadline end_in(uint64_t epoch) const {
    const MutexLock lock(mutex_);
    return epoch == epoch_ ? end_of_earlier_epochs_ : end_;
  }

  // Records that a finished mutation of this process has left a lock in the log in shared memory. The process must
  // therefore keep that log open until `expiry`.
  void stay_until(Deadline expiry) {
    const MutexLock lock(mutex_);
    end_of_stay_ = later(end_of_stay_, expiry);
  }
  // Returns the latest time that was passed to stay_until(). Once it has passed, the process may close the log in
  // shared memory.
  Deadline end_of_stay() const {
    const MutexLock lock(mutex_);
    return end_of_stay_;
  }

 private:
  static Deadline later(Deadline a, Deadline b) { return a.at_monotonic_ns() > b.at_monotonic_ns() ? a : b; }

  mutable Mutex mutex_;
  uint64_t epoch_ RAGFS_GUARDED_BY(mutex_) = 0;  // The epoch of the last on_kept_lock().
  Deadline end_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
  Deadline end_of_earlier_epochs_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
  Deadline end_of_stay_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
};

}  // namespace ragfs

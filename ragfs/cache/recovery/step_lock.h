// StepLock: serializes the steps of recovery, such as starting a run, changing the epoch and shutting down.
//
// A step waits for the disk or the provider, and no Mutex may be held across I/O. The lock is therefore a flag, and the
// Mutex is held only to change it. The lock is not reentrant.
// Thread-safety: may be used from any thread.
#pragma once

#include "ragfs/base/sync.h"

namespace ragfs {

class StepLock {
 public:
  class Guard {
   public:
    explicit Guard(StepLock& steps) : steps_(steps) {
      const MutexLock lock(steps_.mutex_);
      while (steps_.held_) steps_.released_.wait_until(steps_.mutex_, Deadline::never());
      steps_.held_ = true;
    }
    ~Guard() {
      const MutexLock lock(steps_.mutex_);
      steps_.held_ = false;
      steps_.released_.notify_all();
    }
    Guard(const Guard&) = delete;
    Guard& operator=(const Guard&) = delete;

   private:
    StepLock& steps_;
  };

 private:
  Mutex mutex_;
  CondVar released_;
  bool held_ RAGFS_GUARDED_BY(mutex_) = false;
};

}  // namespace ragfs

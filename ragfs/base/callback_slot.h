// CallbackSlot: holds one optional callback that can be replaced safely while other threads invoke it.
//
// Thread-safety: all methods may be called from any thread. The callback runs without a lock held.
#pragma once

#include <functional>
#include <utility>

#include "ragfs/base/sync.h"

namespace ragfs {

class CallbackSlot {
 public:
  // Replaces the callback; an empty function removes it. Waits for running invocations, so the caller can then destroy
  // the old callback's state. Must not be called from the callback.
  void set(std::function<void()> callback) {
    MutexLock lock(mutex_);
    callback_ = std::move(callback);
    while (running_ > 0) idle_.wait_until(mutex_, Deadline::never());
  }

  // Runs the callback, if any, on the calling thread.
  void invoke() {
    std::function<void()> callback;
    {
      MutexLock lock(mutex_);
      callback = callback_;
      if (!callback) return;
      ++running_;
    }
    callback();
    MutexLock lock(mutex_);
    if (--running_ == 0) idle_.notify_all();
  }

 private:
  Mutex mutex_;
  CondVar idle_;
  std::function<void()> callback_ RAGFS_GUARDED_BY(mutex_);
  int running_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs

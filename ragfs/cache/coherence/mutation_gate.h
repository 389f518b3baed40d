// MutationGate: counts the running mutations, so that a shutdown can wait for them before it closes the provider.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstddef>

#include "ragfs/base/check.h"
#include "ragfs/base/sync.h"

namespace ragfs {

class MutationGate {
 public:
  // Held while a mutation runs.
  class Pass {
   public:
    explicit Pass(MutationGate& gate) : gate_(gate) {
      const MutexLock lock(gate_.mutex_);
      ++gate_.running_;
    }
    Pass(const Pass&) = delete;
    Pass& operator=(const Pass&) = delete;
    ~Pass() {
      const MutexLock lock(gate_.mutex_);
      RAGFS_DCHECK(gate_.running_ > 0);
      if (--gate_.running_ == 0) gate_.empty_.notify_all();
    }

   private:
    MutationGate& gate_;
  };

  // Waits until no mutation is running. Returns false at the deadline.
  bool wait_until_empty(Deadline deadline) {
    const MutexLock lock(mutex_);
    while (running_ > 0 && empty_.wait_until(mutex_, deadline)) {
    }
    return running_ == 0;
  }

 private:
  Mutex mutex_;
  CondVar empty_;
  size_t running_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs

// SerialGate: admits one thread at a time to a section of code that does I/O. Unlike with a mutex, every wait has a
// deadline.
//
// Thread safety: run() may be called concurrently.
#pragma once

#include <memory>

#include "ragfs/base/check.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/sync.h"

namespace ragfs {

class SerialGate {
 public:
  // Calls `section` once no other thread is inside. Returns false, without calling it, on timeout or interrupt.
  template <typename Section>
  bool run(Deadline deadline, Section&& section) {
    if (!enter(deadline)) return false;
    const std::unique_ptr<SerialGate, Leave> leave(this);
    section();
    return true;
  }

 private:
  struct Leave {
    void operator()(SerialGate* gate) const {
      const MutexLock lock(gate->mutex_);
      RAGFS_DCHECK(gate->occupied_);
      gate->occupied_ = false;
      gate->vacated_.notify_all();
    }
  };

  bool enter(Deadline deadline) {
    const MutexLock lock(mutex_);
    while (occupied_) {
      if (deadline.expired() || !wait_interruptibly(vacated_, mutex_, deadline)) return false;
    }
    occupied_ = true;
    return true;
  }

  Mutex mutex_;
  CondVar vacated_;
  bool occupied_ RAGFS_GUARDED_BY(mutex_) = false;
};

}  // namespace ragfs

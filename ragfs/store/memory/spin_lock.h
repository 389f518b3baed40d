// SpinLock: a lock for critical sections of a few dozen instructions, used by memory shards and size classes.
//
// A waiter spins briefly, then yields, then sleeps, so that a preempted holder can run. Use Mutex for sections that
// copy values, run callbacks or make system calls.
//
// Thread-safety: thread-safe; neither recursive nor fair.
#pragma once

#include <atomic>

#include "ragfs/base/sync.h"

namespace ragfs {

class RAGFS_CAPABILITY("mutex") SpinLock {
 public:
  void lock() RAGFS_ACQUIRE() {
    if (!held_.exchange(true, std::memory_order_acquire)) return;
    lock_contended();
  }
  void unlock() RAGFS_RELEASE() { held_.store(false, std::memory_order_release); }

 private:
  void lock_contended() noexcept;

  std::atomic<bool> held_{false};
};

class RAGFS_SCOPED_CAPABILITY SpinLockGuard {
 public:
  explicit SpinLockGuard(SpinLock& lock) RAGFS_ACQUIRE(lock) : lock_(lock) { lock_.lock(); }
  ~SpinLockGuard() RAGFS_RELEASE() { lock_.unlock(); }
  SpinLockGuard(const SpinLockGuard&) = delete;
  SpinLockGuard& operator=(const SpinLockGuard&) = delete;

 private:
  SpinLock& lock_;
};

}  // namespace ragfs

// Fork safety: ForkGuard runs code around fork(), and DeferFork marks code that fork() must not interrupt.
//
// A child inherits memory and descriptors but no other thread. State that a child can reach needs one of these:
// - State that the child keeps (tables, memfs, the global state of a C library) changes only inside a DeferFork.
// - State that belongs to one process (connections, threads, waiters) is replaced by a ForkGuard with abandon().
// - A descriptor whose copy would keep a lock or a connection alive gets close_on_fork().
// vfork() and posix_spawn() run no handlers and are not covered. See docs/internals/cache.md, "fork()".
// Thread-safety: a ForkGuard may be created and destroyed on any thread. A DeferFork stays on its thread.
#pragma once

#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <utility>

#include "ragfs/base/sync.h"

namespace ragfs {

// fork() waits until no other thread has a DeferFork, and new ones wait for fork(). Scopes may nest.
// The code in a scope must finish in bounded time and must not need Python's GIL, which os.fork() holds.
class DeferFork {
 public:
  DeferFork() noexcept;
  DeferFork(const DeferFork&) noexcept : DeferFork() {}
  DeferFork& operator=(const DeferFork&) = delete;
  ~DeferFork();
  // Whether this thread is inside a scope.
  static bool is_active() noexcept;
};

// For an exit handler: waits up to a second until no other thread has a DeferFork, and blocks each later one forever.
// The libraries that such scopes call may then free their global state. Afterwards, wait for no other thread.
void block_other_threads_at_exit();

// Calls `in_child` in every descendant before fork() returns there, and `before_fork` in the process that forks. No
// other thread is inside a DeferFork meanwhile. The callbacks must not throw, start threads, or destroy a ForkGuard.
// If `in_child` creates a guard, that guard's `in_child` runs in the same child.
// Declare a guard after the members that its callbacks use.
class ForkGuard {
 public:
  ForkGuard() = default;
  explicit ForkGuard(std::function<void()> in_child, std::function<void()> before_fork = {});
  ForkGuard(ForkGuard&& other) noexcept : registration_(std::exchange(other.registration_, std::nullopt)) {}
  ForkGuard& operator=(ForkGuard other) noexcept {
    std::swap(registration_, other.registration_);
    return *this;
  }
  ~ForkGuard();

  struct Callbacks {
    std::function<void()> in_child;
    std::function<void()> before_fork;
  };

 private:
  std::optional<std::list<Callbacks>::iterator> registration_;
};

// While the returned guard exists, each child of fork() replaces its copy of `fd` with /dev/null. The number stays
// valid there, so its owner can still close it. The parent's connection or file locks are not affected.
// The guard does not own `fd`. It does nothing if `fd` has been closed or now refers to another device or inode.
// Open `fd` and call this inside one DeferFork.
[[nodiscard]] ForkGuard close_on_fork(int fd);

// For `in_child`: default-constructs each object over the inherited one, without running its destructor. A destructor
// would shut down the parent's connections, or wait for threads that do not exist.
template <typename... T>
void abandon(T*... objects) {
  (std::construct_at(objects), ...);
}

// MutexLock, WriterLock and ReaderLock inside a DeferFork: a child finds the mutex free and its data consistent, if
// every user of the mutex takes one of these. The mutex must not be used with a CondVar.
class RAGFS_SCOPED_CAPABILITY ForkSafeLock {
 public:
  explicit ForkSafeLock(Mutex& mutex) RAGFS_ACQUIRE(mutex) : mutex_(mutex) { mutex_.lock(); }
  ~ForkSafeLock() RAGFS_RELEASE() { mutex_.unlock(); }
  ForkSafeLock(const ForkSafeLock&) = delete;
  ForkSafeLock& operator=(const ForkSafeLock&) = delete;

 private:
  const DeferFork defer_fork_;
  Mutex& mutex_;
};

class RAGFS_SCOPED_CAPABILITY ForkSafeWriterLock {
 public:
  explicit ForkSafeWriterLock(SharedMutex& mutex) RAGFS_ACQUIRE(mutex) : mutex_(mutex) { mutex_.lock(); }
  ~ForkSafeWriterLock() RAGFS_RELEASE() { mutex_.unlock(); }
  ForkSafeWriterLock(const ForkSafeWriterLock&) = delete;
  ForkSafeWriterLock& operator=(const ForkSafeWriterLock&) = delete;

 private:
  const DeferFork defer_fork_;
  SharedMutex& mutex_;
};

class RAGFS_SCOPED_CAPABILITY ForkSafeReaderLock {
 public:
  explicit ForkSafeReaderLock(SharedMutex& mutex) RAGFS_ACQUIRE_SHARED(mutex) : mutex_(mutex) { mutex_.lock_shared(); }
  ~ForkSafeReaderLock() RAGFS_RELEASE_GENERIC() { mutex_.unlock_shared(); }
  ForkSafeReaderLock(const ForkSafeReaderLock&) = delete;
  ForkSafeReaderLock& operator=(const ForkSafeReaderLock&) = delete;

 private:
  const DeferFork defer_fork_;
  SharedMutex& mutex_;
};

}  // namespace ragfs

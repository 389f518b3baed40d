// ThreadPool: runs one function on up to `max_threads` threads, which start on demand and end when they are idle.
//
// The pool has no queue. Its owner keeps one, with the order and the bound that it needs. The owner calls wake() for
// each new item, and its function takes items until none is left. Work that can hang, such as the calls to one disk or
// SDK, needs a pool of its own.
//
// In a child of fork(), the pool has no threads and no pending calls. It can be used, stopped and destroyed there, but
// the owner is responsible for its own state. A ForkGuard's callback must not wake or destroy a pool.
// Thread safety: all methods may be called from any thread. No lock is held while the function runs.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

class ThreadPool {
 public:
  struct Options {
    const char* name;  // see Thread
    size_t max_threads = 1;
    size_t kept_threads = 0;  // this many threads stay once they have started
    int64_t idle_ms = 5'000;  // the others end after this long without a call
  };

  // Starts no thread. `work` must not throw. Declare the pool after the members that `work` uses.
  ThreadPool(Options options, std::function<void()> work);
  // Calls stop().
  ~ThreadPool();
  ThreadPool(const ThreadPool&) = delete;
  ThreadPool& operator=(const ThreadPool&) = delete;

  // Requests one call of the function: on an idle thread, else on a new one, else on the next that becomes free. At
  // most `max_threads` calls are pending; further requests are merged with them. The caller may hold its own mutex.
  // Errors: cancelled after stop(); io if there is no thread and none can be started. Nothing is requested then.
  Result<void> wake();
  // Waits for the running and pending calls, even if they hang, and joins the threads. Final. Only the first caller
  // waits. The function must not call it.
  void stop();
  size_t threads() const;

 private:
  friend class PeriodicTask;
  class Impl;

  // See PeriodicTask::wake_at(). Requires max_threads == 1.
  Result<void> wake_at(Deadline time);

  // On the heap, because its ForkGuard must stay valid in a child, which reuses the stacks of the parent's threads.
  const std::unique_ptr<Impl> impl_;
};

}  // namespace ragfs

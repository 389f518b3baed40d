// BackgroundCall: runs one optional call at a time on a thread that exists only while it is needed. It has no queue.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <exception>
#include <functional>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/context.h"

namespace ragfs {

class BackgroundCall {
 public:
  explicit BackgroundCall(const char* thread_name) : pool_({.name = thread_name}, [this] { run(); }) {}
  ~BackgroundCall() { stop(); }

  // Starts `call` in the background. Returns false if the previous call has not ended, or after stop(). If `call`
  // throws, the exception is ignored.
  bool try_start(std::function<void()> call) {
    const MutexLock lock(mutex_);
    if (call_ || !pool_.wake()) return false;
    call_ = std::move(call);
    return true;
  }

  // Interrupts the running call and waits for its end. No call can be started afterwards.
  void stop() {
    stop_.request();
    pool_.stop();
  }

 private:
  std::function<void()> current_call() {
    const MutexLock lock(mutex_);
    return call_;
  }

  void run() {
    const InterruptScope scope(stop_);
    try {
      current_call()();
    } catch (const std::exception&) {  // NOLINT(bugprone-empty-catch): out of memory, and the call is optional
    }
    const MutexLock lock(mutex_);
    call_ = nullptr;
  }

  Cancellation stop_;
  Mutex mutex_;
  std::function<void()> call_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool pool_;
};

}  // namespace ragfs

// Thread: a named thread that is joined on destruction. Its creator's Scheduler, if any, controls it.
//
// Prefer ThreadPool or PeriodicTask. A plain Thread suits an event loop, or a single call that may never return.
// Thread safety: an object belongs to one thread at a time.
#pragma once

#include <functional>
#include <thread>
#include <utility>

#include "ragfs/base/scheduler.h"
#include "ragfs/error.h"

namespace ragfs {

class Thread {
 public:
  Thread() = default;
  // `name` is a literal of at most 15 characters, such as "ragfs-scan". ps, top and gdb show it.
  // Throws std::system_error if the thread cannot be created.
  Thread(const char* name, std::function<void()> work);
  ~Thread() {
    if (thread_.joinable()) join();
  }
  Thread(Thread&& other) noexcept = default;
  Thread& operator=(Thread&& other) noexcept {
    if (thread_.joinable()) join();
    thread_ = std::move(other.thread_);
#if defined(RAGFS_TEST_HOOKS)
    state_ = other.state_;
#endif
    return *this;
  }
  Thread(const Thread&) = delete;
  Thread& operator=(const Thread&) = delete;

  // Like the constructor, for an object without a thread. Errors: io.
  Result<void> start(const char* name, std::function<void()> work);
  // Starts a thread that is never joined, so `work` must own everything that it uses. Errors: io.
  static Result<void> start_detached(const char* name, std::function<void()> work);

  bool joinable() const { return thread_.joinable(); }
  void join();
  // Gives up the handle without joining.
  void detach() { thread_.detach(); }

 private:
  std::thread thread_;
#if defined(RAGFS_TEST_HOOKS)
  Scheduler::ThreadState* state_ = nullptr;  // nullptr if no scheduler controls the thread
#endif
};

}  // namespace ragfs

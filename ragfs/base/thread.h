// Thread: a thread that is joined on destruction and is controlled by its creator's DeterministicScheduler, if any.
//
// Use it for every thread that runs cache, provider or store code, so that simulations can control its scheduling.
// Other threads may use std::jthread.
// Thread safety: an object belongs to one thread at a time.
#pragma once

#include <functional>
#include <thread>
#include <utility>

#include "ragfs/base/deterministic_scheduler.h"

namespace ragfs {

class Thread {
 public:
  Thread() = default;
  // Throws std::system_error if the thread cannot be created.
  explicit Thread(std::function<void()> work);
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

  bool joinable() const { return thread_.joinable(); }
  void join();
  // Gives up the handle without joining. Also needed in a child of fork(), where the thread does not exist.
  void detach() { thread_.detach(); }

 private:
  std::thread thread_;
#if defined(RAGFS_TEST_HOOKS)
  DeterministicScheduler::ThreadState* state_ = nullptr;  // nullptr if no scheduler controls the thread
#endif
};

}  // namespace ragfs

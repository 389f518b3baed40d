// Thread: a thread that is joined with its object, and that takes part in the Turns of whoever starts it.
//
// For: every thread that works in or under the cache, so that a simulation can decide when it runs
// (deterministic_scheduler.h). Not for: threads that never meet the cache (std::jthread does). Thread-safety: an object
// belongs to one thread at a time.
#pragma once

#include <functional>
#include <thread>
#include <utility>

#include "ragfs/base/deterministic_scheduler.h"

namespace ragfs {

class Thread {
 public:
  Thread() = default;
  // Throws std::system_error when there is no thread to be had.
  explicit Thread(std::function<void()> work);
  ~Thread() {
    if (thread_.joinable()) join();
  }
  Thread(Thread&& other) noexcept = default;
  Thread& operator=(Thread&& other) noexcept {
    if (thread_.joinable()) join();
    thread_ = std::move(other.thread_);
#if defined(RAGFS_TEST_HOOKS)
    member_ = other.member_;
#endif
    return *this;
  }
  Thread(const Thread&) = delete;
  Thread& operator=(const Thread&) = delete;

  bool joinable() const { return thread_.joinable(); }
  void join();
  // It goes on by itself, or does not exist in this child of fork().
  void detach() { thread_.detach(); }

 private:
  std::thread thread_;
#if defined(RAGFS_TEST_HOOKS)
  Turns::Member* member_ = nullptr;  // of the maker's Turns; nullptr = none
#endif
};

}  // namespace ragfs

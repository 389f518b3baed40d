// LockWait: notifies the code that runs a thread, through an Observer, when that thread waits for a path lock.
//
// A server uses the notification to run other requests meanwhile. Otherwise, the requests that wait for one lock could
// occupy all of the server's threads.
// Thread-safety: a LockWait and an Observer must each be used only on the thread that created them.
#pragma once

#include <functional>
#include <utility>

namespace ragfs {

// An object of this class exists while its thread waits for a path lock. Waits do not nest. Create and destroy the
// object with no mutex held.
class LockWait {
 public:
  // While it exists, calls `on_wait(true)` before each wait of this thread, and `on_wait(false)` after it.
  class Observer {
   public:
    explicit Observer(std::function<void(bool)> on_wait)
        : on_wait_(std::move(on_wait)), outer_(std::exchange(observer_, this)) {}
    ~Observer() { observer_ = outer_; }
    Observer(const Observer&) = delete;
    Observer& operator=(const Observer&) = delete;

   private:
    friend class LockWait;
    const std::function<void(bool)> on_wait_;
    Observer* const outer_;
  };

  LockWait() {
    if (observer_ != nullptr) observer_->on_wait_(true);
  }
  ~LockWait() {
    if (observer_ != nullptr) observer_->on_wait_(false);
  }
  LockWait(const LockWait&) = delete;
  LockWait& operator=(const LockWait&) = delete;

 private:
  static inline thread_local Observer* observer_ = nullptr;
};

}  // namespace ragfs

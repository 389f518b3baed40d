// PollingScope: marks the reads of the current thread as periodic polls, which do not show that the node is in use.
//
// Such reads follow the same rules of consistency as all others. But they keep neither the epoch lease renewed
// (LeaseRenewer) nor the scans running (Scanner), because a node that is polled forever would otherwise never be idle.
// The mark belongs to the thread instead of an argument, because one read consults the log for many other paths.
// Thread safety: an object belongs to the thread that created it.
#pragma once

namespace ragfs {

class PollingScope {
 public:
  explicit PollingScope(bool is_poll = true) : is_outermost_(is_poll && !is_active_) {
    if (is_outermost_) is_active_ = true;
  }
  ~PollingScope() {
    if (is_outermost_) is_active_ = false;
  }
  PollingScope(const PollingScope&) = delete;
  PollingScope& operator=(const PollingScope&) = delete;

  static bool is_active() noexcept { return is_active_; }

 private:
  static inline thread_local bool is_active_ = false;
  const bool is_outermost_;
};

}  // namespace ragfs

// OutsideChangeHistory: tells a single outside change, such as a restore, from a program that keeps writing.
//
// Thread safety: the caller serializes add(). The other methods take no lock, and may be called from any thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>

#include "ragfs/clock.h"

namespace ragfs {

class OutsideChangeHistory {
 public:
  // `clock` must outlive this object.
  explicit OutsideChangeHistory(const Clock& clock) : clock_(clock) {}

  // Call for each report in the log.
  void add() {
    const int64_t now_ns = clock_.monotonic_ns();
    if (now_ns < last_change_ns_ + kSameChangeNs) return;
    if (now_ns < std::max(last_change_ns_, repeating_until_ns_.load()) + kRepeatingNs) prolong();
    last_change_ns_ = now_ns;
  }
  // For a further change that is not reported in the log.
  void prolong() { repeating_until_ns_ = clock_.monotonic_ns() + kRepeatingNs; }
  // True for an hour after a change that came within an hour of another one, or of the end of such a period.
  bool is_repeating() const noexcept {
    const int64_t until_ns = repeating_until_ns_;
    return until_ns != INT64_MIN && clock_.monotonic_ns() < until_ns;
  }

 private:
  static constexpr int64_t kSameChangeNs = 5 * kNsPerSec;  // concurrent checks may each report one change
  static constexpr int64_t kRepeatingNs = 3600 * kNsPerSec;

  const Clock& clock_;
  int64_t last_change_ns_ = INT64_MIN;
  std::atomic<int64_t> repeating_until_ns_{INT64_MIN};
};

}  // namespace ragfs

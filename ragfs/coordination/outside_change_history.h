// OutsideChangeHistory: distinguishes a single change by another program, such as a restore from a backup, from a
// program that keeps writing.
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

  // Call this for each mark in the log that reports an outside change.
  void add() {
    const int64_t now_ns = clock_.monotonic_ns();
    if (now_ns < last_change_ns_ + kSameChangeNs) return;
    if (now_ns < std::max(last_change_ns_, repeating_until_ns_.load()) + kRepeatingNs) prolong();
    last_change_ns_ = now_ns;
  }
  // Makes is_repeating() true for the next hour. Call this directly if this process suspects that another program keeps
  // writing, whether or not the log reports that.
  void prolong() { repeating_until_ns_ = clock_.monotonic_ns() + kRepeatingNs; }
  // Whether another program seems to keep writing. A second outside change within an hour of the first makes this true
  // for an hour. After that, a single change is enough to start the hour again, until the result has been false for a
  // whole hour.
  bool is_repeating() const noexcept {
    const int64_t until_ns = repeating_until_ns_;
    return until_ns != INT64_MIN && clock_.monotonic_ns() < until_ns;
  }

 private:
  // Reports within this time count as one change, because concurrent revalidations may each report the same change.
  static constexpr int64_t kSameChangeNs = 5 * kNsPerSec;
  static constexpr int64_t kRepeatingNs = 3600 * kNsPerSec;

  const Clock& clock_;
  int64_t last_change_ns_ = INT64_MIN;
  std::atomic<int64_t> repeating_until_ns_{INT64_MIN};
};

}  // namespace ragfs

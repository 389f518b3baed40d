// Pacer: spaces the requests of one mount while the store throttles them (status 429 or 503).
//
// The interval between requests is zero until the first refusal. A refusal lengthens it by half, and any other response
// shortens it by an eighth. The rate therefore settles where the store refuses about a quarter of the requests, and
// returns to full speed within 40 responses. Refusals of requests that were sent before the last increase do not count
// again, so a burst is one signal. Times are monotonic.
// Thread-safety: may be used from any thread. A race can lose one adjustment, which is harmless.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>

#include "ragfs/clock.h"

namespace ragfs::s3 {

class Pacer {
 public:
  // Returns 0 if the caller may send one request now, and otherwise the time to ask again. Turns are not reserved in
  // advance, so a shorter interval applies at once.
  int64_t try_take_turn(int64_t now_ns) {
    const int64_t interval_ns = interval_ns_;
    if (interval_ns < kNsPerMs) return 0;
    int64_t last_ns = last_turn_ns_;
    const bool is_taken = now_ns >= last_ns + interval_ns && last_turn_ns_.compare_exchange_strong(last_ns, now_ns);
    return is_taken ? 0 : last_ns + interval_ns;
  }

  // True if the store has refused a request during the last few seconds.
  bool has_refused_recently(int64_t now_ns) const { return increased_ns_ != 0 && now_ns - increased_ns_ < kRecentNs; }

  void on_accepted() {
    if (const int64_t interval_ns = interval_ns_; interval_ns >= kNsPerMs) {
      interval_ns_ = interval_ns - interval_ns / 8;
    }
  }

  void on_refused(int64_t sent_ns, int64_t now_ns) {
    if (sent_ns < increased_ns_ && interval_ns_ >= kNsPerMs) return;
    interval_ns_ = std::clamp(interval_ns_ * 3 / 2, kFirstIntervalNs, kMaxIntervalNs);
    increased_ns_ = now_ns;
  }

 private:
  static constexpr int64_t kFirstIntervalNs = 4 * kNsPerMs;
  static constexpr int64_t kMaxIntervalNs = 100 * kNsPerMs;  // below that rate, the backoff of each request applies
  static constexpr int64_t kRecentNs = 5 * kNsPerSec;

  std::atomic<int64_t> interval_ns_{0};
  std::atomic<int64_t> last_turn_ns_{0};
  std::atomic<int64_t> increased_ns_{0};
};

}  // namespace ragfs::s3

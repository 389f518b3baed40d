// CacheClock: the time base of cache entries, for their age and expiry.
//
// Thread-safety: immutable after construction.
#pragma once

#include <cstdint>

#include "ragfs/clock.h"
#include "ragfs/coordination/rules.h"

namespace ragfs {

class CacheClock {
 public:
  static constexpr int64_t kUnknownAge = INT64_MAX;

  // `clock` must outlive this object. `ttl_ms`: the lifetime of entries; 0 = unlimited.
  CacheClock(const Clock& clock, int64_t ttl_ms)
      : clock_(clock),
        coarse_(&clock == &Clock::system() ? Clock::system_coarse() : clock),
        wall_offset_ns_(clock.wall_ns() - clock.monotonic_ns()),
        ttl_ms_(ttl_ms) {}

  // Returns nanoseconds since 1970. The value never decreases, because it is the wall clock at construction plus the
  // monotonic time since then.
  int64_t now_ns() const { return wall_offset_ns_ + clock_.monotonic_ns(); }
  int64_t monotonic_ns() const { return clock_.monotonic_ns(); }
  int64_t ttl_ms() const { return ttl_ms_; }

  // Returns the age of an entry, or kUnknownAge if `filled_at_ns` is in the future. That happens if the wall clock was
  // set back after an earlier run stored the entry. If such an entry has a TTL, validate_entry() treats it as expired.
  int64_t age_ns(int64_t filled_at_ns) const {
    const int64_t now = now_ns();
    const bool in_future = filled_at_ns > now + kClockStepSlackNs && rule_enabled(Rule::kFutureExpired);
    return in_future ? kUnknownAge : now - filled_at_ns;
  }
  // True if the entry's age is at least `limit_ns`. Every hit calls it, so it tries the cheaper coarse clock first.
  bool has_age(int64_t filled_at_ns, int64_t limit_ns) const {
    const int64_t rough_age_ns = wall_offset_ns_ + coarse_.monotonic_ns() - filled_at_ns;
    if (rough_age_ns >= -kCoarseLagNs && rough_age_ns < limit_ns - kCoarseLagNs) return false;
    return age_ns(filled_at_ns) >= limit_ns;
  }
  // Returns the time at which the entry expires, on the scale of now_ns(); 0 = never.
  int64_t expiry_ns(int64_t filled_at_ns) const { return ttl_ms_ == 0 ? 0 : filled_at_ns + ttl_ms_ * kNsPerMs; }

 private:
  // age_ns() tolerates a fill time up to this far in the future, as after a small correction of the wall clock. It then
  // returns a negative age instead of kUnknownAge.
  static constexpr int64_t kClockStepSlackNs = 1'000'000'000;
  // The assumed maximum lag of the coarse clock. This is generous, because the real lag is one kernel tick.
  static constexpr int64_t kCoarseLagNs = 100'000'000;

  const Clock& clock_;
  const Clock& coarse_;
  const int64_t wall_offset_ns_;
  const int64_t ttl_ms_;
};

}  // namespace ragfs

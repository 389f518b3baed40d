// AgePolicy: decides from the age of an entry whether it must be revalidated. This limits how long a change by another
// program (an outside change) stays unnoticed in one mount. Writes through RAGFS are not its concern, because the
// invalidation log covers them. Unless the mount is exclusive, an entry is served only if the backend has confirmed it
// within `revalidate_ms`. See docs/internals/consistency.md, "Outside changes".
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include "ragfs/cache/coherence/backend_cache_state.h"
#include "ragfs/cache/coherence/cache_clock.h"
#include "ragfs/coordination/unknown_outcomes.h"

namespace ragfs {

// Each `time_ns` parameter is the value of CacheClock::now_ns() just before the backend call that produced the entry.
class AgePolicy {
 public:
  static constexpr int64_t kMaxUncheckedNs = 24 * 3600 * kNsPerSec;

  // The references must outlive this object, and `tree` must keep its Coordinator (BackendRegistry::attach()). An entry
  // is "recent" until its age reaches `revalidate_ns`; with 0, it stays recent forever.
  AgePolicy(const CacheClock& clock, const BackendCacheState& tree, int64_t revalidate_ns, bool exclusive)
      : clock_(clock), tree_(tree), revalidate_ns_(revalidate_ns), is_configured_exclusive_(exclusive) {}

  const CacheClock& clock() const { return clock_; }
  bool is_recent(int64_t time_ns) const { return revalidate_ns_ == 0 || !clock_.has_age(time_ns, revalidate_ns_); }
  // True if at least half of the time has passed for which a read at `time_ns` is recent.
  bool is_aging(int64_t time_ns) const { return clock_.has_age(time_ns, revalidate_ns_ / 2); }
  // Decides from its age whether the entry of `path` that was read at `time_ns` needs a revalidation. Returns `valid`,
  // `revalidate_after_serving` or `revalidate_before_serving`.
  Validity classify(PathView path, int64_t time_ns) const {
    if (is_recent(time_ns)) return Validity::valid;
    return relies_on_log(path, time_ns) ? Validity::revalidate_after_serving : Validity::revalidate_before_serving;
  }
  // True if an entry that was read at `time_ns` is so old that it must be revalidated before it is served, whatever its
  // path.
  bool is_expired(int64_t time_ns) const { return !is_recent(time_ns) && !may_be_unchecked(time_ns); }
  // True if the invalidation log is expected to show every change of `path` since `time_ns`. An entry of that time may
  // then be served before it is revalidated.
  bool relies_on_log(PathView path, int64_t time_ns) const;
  // True if a RAGFS write with an unknown outcome, such as one that timed out, may have changed `path` since `time_ns`.
  // The backend can apply such a write after its commit, so the log may not show the change.
  bool may_have_late_write(PathView path, int64_t time_ns, LateEffect effect = LateEffect::any) const;

  // True if the mount is configured as exclusive, and no RAGFS process is expected to write the backend without
  // appending to the log. It is false during an upgrade period, and while such a process is known to exist.
  bool is_exclusive() const;

 private:
  bool may_be_unchecked(int64_t time_ns) const { return is_exclusive() && !clock_.has_age(time_ns, kMaxUncheckedNs); }

  const CacheClock& clock_;
  const BackendCacheState& tree_;
  const int64_t revalidate_ns_;
  const bool is_configured_exclusive_;
};

}  // namespace ragfs

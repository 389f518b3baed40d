// AgePolicy: limits how long an outside change stays unnoticed in one mount (docs/internals/consistency.md, "Exclusive
// mounts"). It judges only the age of what the backend has reported. The log covers the writes of RAGFS.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include "ragfs/cache/coherence/backend_cache_state.h"
#include "ragfs/cache/coherence/cache_clock.h"
#include "ragfs/coordination/unknown_outcomes.h"

namespace ragfs {

// Each `time_ns` is the CacheClock::now_ns() before a backend call.
class AgePolicy {
 public:
  static constexpr int64_t kMaxUncheckedNs = 24 * 3600 * kNsPerSec;

  // The references must outlive this object, and `tree` must stay attached. `revalidate_ns`: 0 = entries stay recent.
  AgePolicy(const CacheClock& clock, const BackendCacheState& tree, int64_t revalidate_ns, bool exclusive)
      : clock_(clock),
        tree_(tree),
        outside_changes_(tree.coordinator->outside_changes()),
        revalidate_ns_(revalidate_ns),
        is_configured_exclusive_(exclusive) {}

  const CacheClock& clock() const { return clock_; }
  bool is_recent(int64_t time_ns) const { return revalidate_ns_ == 0 || !clock_.has_age(time_ns, revalidate_ns_); }
  // Returns `valid`, `revalidate_after_serving` or `revalidate_before_serving`.
  Validity classify(PathView path, int64_t time_ns) const {
    if (is_recent(time_ns)) return needs_early_check(time_ns) ? Validity::revalidate_after_serving : Validity::valid;
    return relies_on_log(path, time_ns) ? Validity::revalidate_after_serving : Validity::revalidate_before_serving;
  }
  // True if classify() returns `revalidate_before_serving` for every path.
  bool is_expired(int64_t time_ns) const { return !is_recent(time_ns) && !may_be_unchecked(time_ns); }
  // True if the log is expected to show every change of `path` since `time_ns`.
  bool relies_on_log(PathView path, int64_t time_ns) const;
  // True if a write with an unknown outcome may have changed `path` since `time_ns`.
  bool may_have_late_write(PathView path, int64_t time_ns, LateEffect effect = LateEffect::any) const;

  // True if only processes that use the log are expected to write the backend. False during an upgrade period.
  bool is_meant_exclusive() const;
  // The same, but false during a suspension.
  bool is_exclusive() const { return is_meant_exclusive() && !is_suspended(); }
  // True while another program may keep writing the backend of a mount that is configured as exclusive.
  bool is_suspended() const { return is_configured_exclusive_ && outside_changes_.is_repeating(); }

 private:
  // Each outside change makes all nodes check their entries at the same time, so none would find the next one early.
  bool needs_early_check(int64_t time_ns) const {
    return is_suspended() && revalidate_ns_ != 0 && clock_.has_age(time_ns, revalidate_ns_ / 2);
  }
  bool may_be_unchecked(int64_t time_ns) const { return is_exclusive() && !clock_.has_age(time_ns, kMaxUncheckedNs); }

  const CacheClock& clock_;
  const BackendCacheState& tree_;
  const OutsideChangeHistory& outside_changes_;
  const int64_t revalidate_ns_;
  const bool is_configured_exclusive_;
};

}  // namespace ragfs

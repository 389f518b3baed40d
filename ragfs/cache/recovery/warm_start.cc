#include "ragfs/cache/recovery/warm_start.h"

#include "ragfs/cache/coherence/rules.h"

namespace ragfs {

bool is_warm_start(const EpochPointer& pointer, const CleanMarker& marker, const StartConditions& conditions) {
  constexpr int64_t kClockSlackNs = 1'000'000'000;  // tolerates a small clock adjustment
  // Another run may have changed a backend without invalidating this provider's entries.
  if (pointer.run_id != conditions.last_writer && rule_enabled(Rule::kLastWriter)) return false;
  // The marker must come from the run that claimed the epoch. An older marker lacks the records of later runs.
  const bool same_run = marker.run_id == pointer.run_id && marker.state.epoch == pointer.epoch;
  if (!same_run && rule_enabled(Rule::kMarkerNamedByRun)) return false;
  // A failover or restart of the provider may have lost invalidations.
  if (marker.incarnation != conditions.incarnation && rule_enabled(Rule::kMarkerIncarnation)) return false;
  // If the clock was set back, expired entries would look fresh.
  return conditions.wall_ns >= marker.state.closed_at_ns - kClockSlackNs || !rule_enabled(Rule::kClockNotBack);
}

}  // namespace ragfs

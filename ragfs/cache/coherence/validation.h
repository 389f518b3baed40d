// validate_entry(): decides whether an entry is valid. It combines the result from the invalidation log with the rules
// for the entry's age (docs/internals/consistency.md).
//
// Thread-safety: pure functions; they may be called from any thread.
#pragma once

#include "ragfs/cache/coherence/age_policy.h"
#include "ragfs/coordination/log_view.h"

namespace ragfs {

// Returns the stamp of an entry, given its decoded header: an EnvelopeInfo or a PeekedHeader.
template <typename Header>
Stamp stamp_of(const Header& entry) {
  return {entry.epoch, entry.stamp};
}

// Returns the validity of `entry` according to the log and to the entry's age. `at` must belong to a mount. `by_log` is
// the result of comparing the entry's stamp with the logged changes of its object and of the enclosing subtrees. An
// entry with a TTL also counts as expired if its fill time is in the future, because its age is then unknown.
template <typename Header>
Validity validate_entry(const CachePath& at, const Header& entry, Validity by_log) {
  const CacheClock& clock = at.ages->clock();
  const bool expired = entry.expires_at_ns != 0 && (clock.now_ns() >= entry.expires_at_ns ||
                                                    clock.age_ns(entry.filled_at_ns) == CacheClock::kUnknownAge);
  if (expired) return Validity::expired;
  return by_log == Validity::valid ? at.ages->classify(at.path, entry.filled_at_ns) : by_log;
}

}  // namespace ragfs

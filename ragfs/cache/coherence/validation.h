// validate_entry(): the one predicate that decides whether a cache entry may be served (docs/internals/consistency.md).
//
// Thread-safety: pure functions; they may be called from any thread.
#pragma once

#include <algorithm>
#include <cstdint>

#include "ragfs/cache/coherence/domain_clock.h"
#include "ragfs/coordination/log_view.h"

namespace ragfs {

enum class Validity : uint8_t {
  valid,
  unconfirmed,  // the view cannot tell; a file may be served after revalidation, but a listing has no version
  expired,
  mutation_running,
  stale_subtree,
  stale_path,
};

// `entry` is an envelope's header: EnvelopeInfo or PeekedHeader.
template <typename Header>
Stamp stamp_of(const Header& entry) {
  return {entry.epoch, entry.stamp};
}

// `own` compares the entry's stamp with the record of its object, and `above` with those of the enclosing subtrees.
// An entry with a TTL also counts as expired if its fill time is in the future, because its age is then unknown.
template <typename Header>
Validity validate_entry(const Header& entry, Freshness own, Freshness above, const DomainClock& clock) {
  const bool expired = entry.expires_at_ns != 0 && (clock.now_ns() >= entry.expires_at_ns ||
                                                    clock.age_ns(entry.filled_at_ns) == DomainClock::kUnknownAge);
  if (expired) return Validity::expired;
  switch (std::max(own, above)) {
    case Freshness::valid: return Validity::valid;
    case Freshness::revalidate: return Validity::unconfirmed;
    case Freshness::changed: return above == Freshness::changed ? Validity::stale_subtree : Validity::stale_path;
    case Freshness::open_intent: break;
  }
  return Validity::mutation_running;
}

}  // namespace ragfs

// validate_entry(): the one predicate that decides whether a cache entry may be served (docs/internals/consistency.md).
//
// Thread-safety: pure functions; they may be called from any thread.
#pragma once

#include <algorithm>
#include <cstdint>

#include "ragfs/cache/coherence/age_policy.h"
#include "ragfs/coordination/log_view.h"

namespace ragfs {

enum class Validity : uint8_t {
  valid,
  old,          // may answer a read, and must then be checked in the background
  due,          // the log shows no change, but the entry is too old to be used without revalidation
  unconfirmed,  // the view cannot tell; a file may be served after revalidation, and a listing is read again
  expired,
  mutation_running,
  stale_subtree,
  stale_path,
};

constexpr bool is_servable(Validity validity) { return validity == Validity::valid || validity == Validity::old; }
constexpr bool needs_revalidation(Validity validity) {
  return validity == Validity::due || validity == Validity::unconfirmed;
}

// `entry` is an envelope's header: EnvelopeInfo or PeekedHeader.
template <typename Header>
Stamp stamp_of(const Header& entry) {
  return {entry.epoch, entry.stamp};
}

// `at` must belong to a mount.
// `own` compares the entry's stamp with the record of its object, and `above` with those of the enclosing subtrees.
// An entry with a TTL also counts as expired if its fill time is in the future, because its age is then unknown.
template <typename Header>
Validity validate_entry(const CachePath& at, const Header& entry, Freshness own, Freshness above) {
  const DomainClock& clock = at.ages->clock();
  const bool expired = entry.expires_at_ns != 0 && (clock.now_ns() >= entry.expires_at_ns ||
                                                    clock.age_ns(entry.filled_at_ns) == DomainClock::kUnknownAge);
  if (expired) return Validity::expired;
  switch (std::max(own, above)) {
    case Freshness::valid: break;
    case Freshness::revalidate: return Validity::unconfirmed;
    case Freshness::changed: return above == Freshness::changed ? Validity::stale_subtree : Validity::stale_path;
    case Freshness::open_intent: return Validity::mutation_running;
  }
  const EntryAge age = at.ages->classify(at.path, entry.filled_at_ns);
  if (age == EntryAge::recent) return Validity::valid;
  return age == EntryAge::old ? Validity::old : Validity::due;
}

}  // namespace ragfs

// validate_entry(): the one predicate that decides whether a cache entry may be served (docs/design.md 3.3).
//
// Thread-safety: a pure function; it may be called from any thread.
#pragma once

#include <cstdint>

#include "ragfs/cache/coherence/domain_clock.h"
#include "ragfs/cache/coherence/mutation_table.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {

enum class Validity : uint8_t {
  valid,
  absent,                   // the lookup found no intact entry
  other_epoch,              // a file may still be served after revalidation; a listing has no version to compare
  other_epoch_and_expired,  // not eligible for revalidation
  expired,
  // The remaining ones come from mutation records.
  mutation_running,
  stale_subtree,
  stale_path,
};

constexpr bool is_rejected_by_records(Validity validity) { return validity >= Validity::mutation_running; }

// `entry` is an envelope's header (EnvelopeInfo or PeekedHeader). `records.own` is the record of its path, and
// `records.above` combines those of the enclosing subtrees. The caller must obtain the arguments in this order:
// - `records` before the get. A record is dropped only after the provider confirmed the delete, so a later get cannot
//   return an entry that a dropped record covered.
// - `epoch` after the get. A failover during the get may have brought deleted entries back.
// `epoch` is the current epoch XOR BackendDomain::salt, a number that lets one backend identity change its epoch alone.
// An entry is stale if its sequence number (`stamp`) is below that of a record (`value`).
// An entry with a TTL also counts as expired if its fill time is in the future, because its age is then unknown.
// rule_enabled() is always true outside tests (rules.h).
template <typename Header>
Validity validate_entry(const Header& entry, const Observation& records, uint64_t epoch, const DomainClock& clock) {
  const bool expired = entry.expires_at_ns != 0 && (clock.now_ns() >= entry.expires_at_ns ||
                                                    clock.age_ns(entry.filled_at_ns) == DomainClock::kUnknownAge);
  if (entry.epoch != epoch && rule_enabled(Rule::kEpochOnHit)) {
    return expired ? Validity::other_epoch_and_expired : Validity::other_epoch;
  }
  if (expired) return Validity::expired;
  if (records.running()) return Validity::mutation_running;
  if (entry.stamp < records.above.value) return Validity::stale_subtree;
  if (entry.stamp < records.own.value && rule_enabled(Rule::kStampCheck)) return Validity::stale_path;
  return Validity::valid;
}

}  // namespace ragfs

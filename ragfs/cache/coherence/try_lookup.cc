// The part of CoherenceDomain that never waits: what is in this process's memory.
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/coherence_domain.h"
#include "ragfs/cache/near_tier.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {

bool CoherenceDomain::glance_by_hash(const CachePath& at, ObjectKind kind, uint64_t key_hash, Bytes& object,
                                     EnvelopeGlance& seen) {
  RAGFS_PAUSE_POINT("lookup.before_get");
  object = near_ ? near_->get_by_hash(key_hash) : provider_.get_by_hash(key_hash);
  RAGFS_PAUSE_POINT("lookup.after_get");
  return glance_at_envelope(object.view(), kind, at.backend->identity_hash, at.path.text(), seen) &&
         seen.epoch == (epoch() ^ at.backend->term) && seen.expires_at_ns == 0;
}

// As lookup()'s second and third way: the records first, then a get of its own, as what an earlier one returned may
// have been let go between the mutation and the look-up of its records.
bool CoherenceDomain::judge_at_once(const CachePath& at, ObjectKind kind, uint64_t key_hash, Bytes& object,
                                    EnvelopeGlance& seen) {
  for (const bool exactly : {false, true}) {
    const Observation bound = exactly ? table_.observe_exactly(at.trail(), kind) : table_.observe(at.trail(), kind);
    if (!glance_by_hash(at, kind, key_hash, object, seen)) return false;
    if (bound.running() || seen.stamp < bound.newest()) continue;
    object.user_data()->store(bound.clock, std::memory_order_release);
    return true;
  }
  return false;
}

// Subtree mutations elsewhere are told apart once for each object: its new note is above them.
bool CoherenceDomain::still_passes(const CachePath& at, uint64_t key_hash, std::atomic<uint64_t>& note) const {
  const uint64_t clock = table_.clock();
  const uint64_t touch = table_.newest_touch_in_shard(at.backend->seeds.root_id, at.path, key_hash);
  if (note.load(std::memory_order_acquire) < touch) return false;
  note.store(clock, std::memory_order_release);
  return true;
}

// The rules of lookup()'s first ways in the same order (records, get, envelope, epoch, expiry, note); whatever is not
// plainly a hit is left to lookup(). The envelope names kind, identity and path, so the key's hash finds it and its
// text is not needed. A test that takes a rule out never comes this way.
bool CoherenceDomain::try_find(const CachePath& at, ObjectKind kind, Bytes& object, EnvelopeGlance& seen) {
  if (!all_rules_enabled() || !answers_at_once()) return false;
  const uint64_t key_hash = this->key_hash(at, kind);
  const uint64_t touch = newest_touch(key_hash);
  if (!glance_by_hash(at, kind, key_hash, object, seen)) return false;
  const bool passes = object.user_data()->load(std::memory_order_acquire) >= touch ||
                      still_passes(at, key_hash, *object.user_data()) ||
                      judge_at_once(at, kind, key_hash, object, seen);
  if (!passes) return false;
  if (takes_verification(source_at_hand()) && !decode_envelope(object.view(), true)) {
    drop_damaged(key(at, kind), source_at_hand(), Deadline::in_ms(0));
    return false;
  }
  if (near_) near_->count(NearCounter::hits);
  return true;
}

std::optional<Bytes> CoherenceDomain::try_payload(const CachePath& at, ObjectKind kind, int64_t& filled_at_ns) {
  std::optional<Bytes> payload(std::in_place);
  EnvelopeGlance seen;
  if (try_find(at, kind, *payload, seen)) {
    filled_at_ns = seen.filled_at_ns;
    payload->remove_prefix(seen.payload_at);
  } else {
    payload.reset();
  }
  return payload;
}

bool CoherenceDomain::surely_absent(const CachePath& at, ObjectKind kind) {
  if (!all_rules_enabled() || near_) return false;
  return provider_.is_absent(key_hash(at, kind));
}

std::optional<CacheHit> CoherenceDomain::try_lookup(const CachePath& at, ObjectKind kind) {
  Bytes object;
  EnvelopeGlance seen;
  if (!try_find(at, kind, object, seen)) return std::nullopt;
  const std::optional<DecodedEnvelope> decoded = decode_envelope(object.view(), false);
  if (!decoded) return std::nullopt;
  return CacheHit{std::move(object), *decoded};
}

}  // namespace ragfs

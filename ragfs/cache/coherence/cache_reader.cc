#include "ragfs/cache/coherence/cache_reader.h"

#include <algorithm>
#include <atomic>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/confirmations.h"
#include "ragfs/cache/coherence/hard_link_check.h"
#include "ragfs/coordination/rules.h"

namespace ragfs {
namespace {

constexpr uint32_t kChecksumOneIn = 1024;  // one in this many hits in memory verifies the entry's checksum

bool has_changed_subtree(const CachePath& at, const EnvelopeInfo& entry) {
  return at.check_subtrees(stamp_of(entry)) == Validity::changed;
}

CacheCounter rejection_counter(const CachePath& at, const CacheHit& entry) {
  switch (entry.validity) {
    case Validity::expired: return CacheCounter::expired;
    case Validity::open_intent: return CacheCounter::mutation_running;
    case Validity::changed:
      return has_changed_subtree(at, entry.envelope.info) ? CacheCounter::stale_generation : CacheCounter::stale_record;
    default: return CacheCounter::stale_epoch;
  }
}

// Tests whether a subtree at or above the path has changed since `stamp` (CachePath::check_subtrees()). Skips that work
// if no subtree at all has changed since the cached entry `object` last passed the test.
inline Validity check_subtrees_once(const CachePath& at, ObjectId id, Stamp stamp, const Bytes& object) {
  std::atomic<uint64_t>* const validated_at = object.user_data();
  if (validated_at == nullptr) return at.check_subtrees(stamp, id);
  const uint64_t checked_through = std::max(stamp.position, validated_at->load(std::memory_order_acquire));
  if (!at.view().subtrees_changed_since({stamp.epoch, checked_through})) return Validity::valid;
  // Take the log position before looking up the subtrees' last changes, so that the result includes every change up to
  // that position.
  const Stamp now = at.view().now();
  const Validity above = at.check_subtrees(stamp, id);
  if (above == Validity::valid && now.epoch == stamp.epoch) {
    validated_at->store(now.position, std::memory_order_release);
  }
  return above;
}

// Copies an entry's stamp and fill time between two decoded headers. Each is a PeekedHeader or an EnvelopeInfo.
void copy_stamp_and_age(const auto& from, auto& to) {
  to.epoch = from.epoch;
  to.stamp = from.stamp;
  to.filled_at_ns = from.filled_at_ns;
}

inline bool may_need_confirmation(const CachePath& at, Validity validity) {
  return validity != Validity::valid && !at.confirmations->empty();
}

// A reader that has waited renews its entry, so its next reads do not use the page that it has started. That page must
// be listed again all the same, or the entry and its confirmation would expire together.
inline void note_valid_hit(const CachePath& at, ObjectKind kind, Validity validity, int64_t filled_at_ns) {
  if (at.scanner != nullptr && validity == Validity::valid && at.ages->is_aging(filled_at_ns)) {
    at.confirmations->note_demand(at, kind);
  }
}

// True if a write through another hard link may have outdated an entry that the log finds valid.
inline bool may_hide_linked_write(const CachePath& at, const Bytes& object, int64_t filled_at_ns, bool may_block) {
  return at.hard_links != nullptr && !at.hard_links->is_recent(at.path, object.view(), filled_at_ns, may_block);
}

// Tells the scanner about an entry that needs a revalidation, if other entries probably need one for the same reason,
// so that a scan is worthwhile. Those reasons are the entry's age, its epoch, and a stamp below the floor. Reasons that
// concern only this path, such as a mark for the path in the log or a shorter age limit for the path, are not reported.
void report_to_scanner(const CachePath& at, const CacheHit& entry) {
  if (!needs_revalidation(entry.validity)) return;
  const EnvelopeInfo& info = entry.envelope.info;
  if (entry.validity == Validity::revalidate_before_serving) {
    if (at.ages->is_expired(info.filled_at_ns)) at.scanner->report(at.path, info.kind, ScanListener::Event::too_old);
  } else if (CachePath(*at.backend, PathView()).check_subtrees(stamp_of(info)) == Validity::unconfirmed) {
    at.scanner->report(at.path, info.kind, ScanListener::Event::below_floor);
  }
}

// True if the result from the near cache (the local copies of a remote provider's entries) is final, so that the
// provider need not be asked. An entry that the log cannot confirm is not final, because the provider may have a newer
// entry.
bool settles_lookup(const LookupResult& near) {
  return near.hit || (near.unconfirmed && near.unconfirmed->validity == Validity::revalidate_before_serving);
}

}  // namespace

CacheReader::CacheReader(const CacheClock& clock, CacheTiers& tiers, NegativeCache& negatives, CacheCounters& counters)
    : clock_(clock), tiers_(tiers), near_(tiers.near()), negatives_(negatives), counters_(counters) {}

template <typename Header>
inline Validity CacheReader::validate(const CachePath& at, ObjectId id, const Bytes& object,
                                      const Header& header) const {
  const Stamp stamp = stamp_of(header);
  const Validity above = check_subtrees_once(at, id, stamp, object);
  return validate_entry(at, header, std::max(at.view().check(id, stamp, id), above));
}

Validity CacheReader::apply_confirmation(const CachePath& at, Validity validity, DecodedEnvelope& entry,
                                         bool is_read) const {
  // A confirmation records that an entry's version was still current at a later stamp. Look for one even if the log
  // reports a listing as changed. In an object store, a write invalidates the listings of all its ancestors, although
  // most of those listings stay the same.
  const bool may_confirm =
      validity == Validity::revalidate_after_serving || needs_revalidation(validity) ||
      (validity == Validity::changed && entry.info.kind == ObjectKind::listing && !has_changed_subtree(at, entry.info));
  const std::optional<ReadStart> start = may_confirm ? at.confirmations->find_for(at, entry) : std::nullopt;
  if (!start) return validity;
  if (validity == Validity::revalidate_after_serving && start->time_ns <= entry.info.filled_at_ns) return validity;

  EnvelopeInfo renewed = entry.info;
  renewed.epoch = start->stamp.epoch;
  renewed.stamp = start->stamp.position;
  renewed.filled_at_ns = start->time_ns;
  Validity confirmed = validate_entry(at, renewed, at.check_entry(renewed.kind, start->stamp));
  if (!rule_enabled(Rule::kConfirmationStamp)) confirmed = Validity::valid;
  if (is_servable(confirmed)) {
    if (at.confirmations->needs_access_check(at, entry.info)) confirmed = Validity::revalidate_after_serving;
    if (is_read) at.confirmations->note_use(at, renewed.kind);
    entry.info = renewed;
    return confirmed;
  }
  // The entry cannot be served, but its confirmation may still show that revalidating it would be useless. For example,
  // an entry of another epoch is only `unconfirmed`, because its stamp cannot be compared with the log. If the log
  // shows a change after the stamp of the confirmation, return `changed` instead.
  return validity == Validity::unconfirmed && !needs_revalidation(confirmed) ? confirmed : validity;
}

[[gnu::noinline]] Validity CacheReader::try_confirm(const CachePath& at, Validity validity, const Bytes& object,
                                                    PeekedHeader& header) const {
  std::optional<DecodedEnvelope> entry = decode_envelope(object.view(), false);
  if (!entry) return Validity::unconfirmed;
  validity = apply_confirmation(at, validity, *entry, /*is_read=*/true);
  copy_stamp_and_age(entry->info, header);
  return validity;
}

bool CacheReader::should_verify_checksum(Tier tier) const {
  const bool in_memory = tier == Tier::near || tiers_.provider().capabilities().zero_copy;
  if (!in_memory) return true;
  thread_local uint32_t hits = 0;
  return ++hits % kChecksumOneIn == 0;
}

void CacheReader::drop_damaged(const CacheKey& key, Tier tier, Deadline deadline) {
  counters_.add(CacheCounter::damaged);
  if (tier == Tier::near) return near_->erase(key);
  (void)tiers_.provider().erase(key, deadline);  // the entry is rejected even if this fails
}

// --- Non-blocking lookups ---

// Gets the entry by the hash of its key, without building the key. That is safe because the entry's header contains the
// kind, identity and path, which are compared here. An entry with an expiry time is treated as a miss and left to
// lookup(). Rejected entries are not counted here, because lookup() counts them.
bool CacheReader::try_find(const CachePath& at, ObjectKind kind, Bytes& object, PeekedHeader& header,
                           Validity& validity) {
  if (!tiers_.has_memory_tier() || !at.try_make_current()) return false;
  const uint64_t key_hash = tiers_.key_hash(at, kind);
  RAGFS_PAUSE_POINT("lookup.before_get");
  object = near_ ? near_->get_by_hash(key_hash) : tiers_.provider().get_by_hash(key_hash);
  RAGFS_PAUSE_POINT("lookup.after_get");
  if (!peek_header(object.view(), kind, at.backend->identity_hash, at.path.text(), header)) return false;
  if (header.expires_at_ns != 0) return false;
  validity = validate(at, object_id_of(key_hash, kind), object, header);
  note_valid_hit(at, kind, validity, header.filled_at_ns);
  if (may_need_confirmation(at, validity)) validity = try_confirm(at, validity, object, header);
  if (!is_servable(validity) || may_hide_linked_write(at, object, header.filled_at_ns, /*may_block=*/false))
    return false;
  const Tier tier = near_ ? Tier::near : Tier::provider;
  if (should_verify_checksum(tier) && !decode_envelope(object.view(), true)) {
    drop_damaged(tiers_.key(at, kind), tier, Deadline::in_ms(0));
    return false;
  }
  if (near_) near_->count(NearCounter::hits);
  return true;
}

std::optional<Bytes> CacheReader::try_payload(const CachePath& at, ObjectKind kind, Validity& validity) {
  std::optional<Bytes> payload(std::in_place);
  PeekedHeader header;
  if (try_find(at, kind, *payload, header, validity)) {
    payload->remove_prefix(header.payload_at);
  } else {
    payload.reset();
  }
  return payload;
}

std::optional<CacheHit> CacheReader::try_lookup(const CachePath& at, ObjectKind kind) {
  Bytes object;
  PeekedHeader header;
  Validity validity{};
  if (!try_find(at, kind, object, header, validity)) return std::nullopt;
  std::optional<DecodedEnvelope> decoded = decode_envelope(object.view(), false);
  if (!decoded) return std::nullopt;
  copy_stamp_and_age(header, decoded->info);
  return CacheHit{std::move(object), *decoded, validity};
}

bool CacheReader::is_certain_miss(const CachePath& at, ObjectKind kind) {
  return near_ == nullptr && tiers_.provider().is_absent(tiers_.key_hash(at, kind));
}

// --- Blocking lookups ---

CacheReader::Query CacheReader::make_query(const CachePath& at, ObjectKind kind, Deadline deadline,
                                           NearCopy near_copy) const {
  return {
      at, kind, tiers_.key(at, kind), deadline, at.make_current(deadline), near_copy, near_copy != NearCopy::prefetch};
}

std::optional<CacheHit> CacheReader::decode(const Query& query, Tier tier, GetResult fetched) {
  if (!fetched || !fetched->has_value()) return {};
  Bytes object = std::move(**fetched);
  std::optional<DecodedEnvelope> decoded = decode_envelope(object.view(), should_verify_checksum(tier));
  if (!decoded || decoded->info.kind != query.kind || decoded->info.identity_hash != query.at.backend->identity_hash ||
      decoded->info.path != query.at.path.text()) {
    drop_damaged(query.key, tier, query.deadline);
    return {};
  }
  if (!query.is_current) {
    const Validity unknown = rule_enabled(Rule::kNoHitWithoutLog) ? Validity::unconfirmed : Validity::valid;
    return CacheHit{std::move(object), *decoded, validate_entry(query.at, decoded->info, unknown)};
  }
  Validity validity = validate(query.at, object_id_of(query.key.hash(), query.kind), object, decoded->info);
  if (query.is_read) note_valid_hit(query.at, query.kind, validity, decoded->info.filled_at_ns);
  if (may_need_confirmation(query.at, validity)) {
    validity = apply_confirmation(query.at, validity, *decoded, query.is_read);
  }
  if (is_servable(validity) &&
      may_hide_linked_write(query.at, object, decoded->info.filled_at_ns, /*may_block=*/true)) {
    validity = Validity::revalidate_before_serving;
  }
  return CacheHit{std::move(object), *decoded, validity};
}

LookupResult CacheReader::evaluate(const Query& query, Tier tier, GetResult fetched) {
  std::optional<CacheHit> entry = decode(query, tier, std::move(fetched));
  if (!entry) return {};
  const Validity validity = entry->validity;
  if (is_servable(validity)) return {.hit = std::move(entry)};
  if (query.at.scanner != nullptr && query.is_current) report_to_scanner(query.at, *entry);
  if (validity == Validity::revalidate_before_serving) return {.unconfirmed = std::move(entry)};

  counters_.add(rejection_counter(query.at, *entry));
  if (tier == Tier::near) near_->count(NearCounter::stale);
  const bool has_version = query.kind == ObjectKind::file;
  if (validity != Validity::unconfirmed || !has_version) return {};
  return {.unconfirmed = std::move(entry)};
}

LookupResult CacheReader::lookup_near(const Query& query) {
  if (near_ == nullptr || !query.is_current) return {};
  const bool prefetch = query.near_copy == NearCopy::prefetch;
  RAGFS_PAUSE_POINT("lookup.before_get");
  GetResult fetched = near_->get(query.key, prefetch);
  RAGFS_PAUSE_POINT("lookup.after_get");
  LookupResult result = evaluate(query, Tier::near, std::move(fetched));
  if (result.hit && !prefetch) near_->count(NearCounter::hits);
  return result;
}

LookupResult CacheReader::accept_from_provider(const Query& query, GetResult fetched) {
  LookupResult result = evaluate(query, Tier::provider, std::move(fetched));
  result.copied_to_near = result.hit && near_ != nullptr && query.near_copy != NearCopy::no;
  if (result.copied_to_near) copy_to_near(query, *result.hit);
  // Tell the scanner about a hit in an external provider. Another process may have stored the entry, and this process's
  // scanner would then not know of it.
  if (result.hit && query.at.scanner != nullptr && !tiers_.provider().capabilities().zero_copy) {
    query.at.scanner->report(query.at.path, query.kind, ScanListener::Event::stored);
  }
  return result;
}

// Copies a provider's entry to the near cache in this process's memory. The bytes are copied unchanged, so the copy has
// the same stamp and expiry time.
void CacheReader::copy_to_near(const Query& query, const CacheHit& hit) {
  RAGFS_PAUSE_POINT("near.before_copy");
  const EnvelopeInfo& info = hit.envelope.info;
  PutOptions options;
  options.prefetched = query.near_copy == NearCopy::prefetch;
  options.preferred = info.kind == ObjectKind::listing;
  if (info.expires_at_ns != 0) options.ttl_ms = std::max<int64_t>((info.expires_at_ns - clock_.now_ns()) / kNsPerMs, 1);
  near_->put(query.key, {.header = {}, .payload = hit.object.view()}, options);
}

LookupResult CacheReader::lookup(const CachePath& at, ObjectKind kind, Deadline deadline) {
  tiers_.provider().prefetch(tiers_.key_hash(at, kind));  // a hint for the CPU cache; does no I/O
  const Query query = make_query(at, kind, deadline, NearCopy::yes);
  if (LookupResult result = lookup_near(query); settles_lookup(result)) return result;
  RAGFS_PAUSE_POINT("lookup.before_get");
  GetResult fetched = tiers_.provider().get(query.key, deadline);
  RAGFS_PAUSE_POINT("lookup.after_get");
  return accept_from_provider(query, std::move(fetched));
}

std::vector<LookupResult> CacheReader::lookup_many(std::span<const LookupKey> keys, Deadline deadline,
                                                   NearCopy near_copy) {
  std::vector<LookupResult> results(keys.size());
  std::vector<std::pair<size_t, Query>> remote;  // the keys to get from the provider, each with its index in `results`
  std::vector<CacheKey> remote_keys;
  for (size_t i = 0; i < keys.size(); ++i) {
    if (i > 0) keys[i].at->make_current_like(*keys[0].at);
    const Query query = make_query(*keys[i].at, keys[i].kind, deadline, near_copy);
    results[i] = lookup_near(query);
    if (settles_lookup(results[i])) continue;
    remote.emplace_back(i, query);
    remote_keys.push_back(query.key);
  }
  if (remote.empty()) return results;
  GuardedProvider& provider = tiers_.provider();
  RAGFS_PAUSE_POINT("lookup_many.before_get");
  std::vector<GetResult> fetched = near_copy == NearCopy::prefetch ? provider.peek_many(remote_keys, deadline)
                                                                   : provider.get_many(remote_keys, deadline);
  RAGFS_PAUSE_POINT("lookup_many.after_get");
  for (size_t n = 0; n < remote.size(); ++n) {
    results[remote[n].first] = accept_from_provider(remote[n].second, std::move(fetched[n]));
  }
  return results;
}

std::optional<CacheHit> CacheReader::peek(const CachePath& at, ObjectKind kind, Reach reach, Deadline deadline) {
  if (reach == Reach::memory && !(tiers_.has_memory_tier() && tiers_.may_hold_in_memory(at, kind))) return std::nullopt;
  Query query = make_query(at, kind, deadline, NearCopy::no);
  query.is_read = false;
  const auto unless_rejected = [&](Tier tier, GetResult fetched) {
    std::optional<CacheHit> entry = decode(query, tier, std::move(fetched));
    if (entry && !is_servable(entry->validity) && !needs_revalidation(entry->validity)) entry.reset();
    return entry;
  };
  if (near_ != nullptr) {
    std::optional<CacheHit> entry = unless_rejected(Tier::near, near_->get(query.key, /*prefetch=*/true));
    if (reach == Reach::memory || (entry && entry->validity != Validity::unconfirmed)) return entry;
  }
  return unless_rejected(Tier::provider, std::move(tiers_.provider().peek_many({&query.key, 1}, deadline).front()));
}

// --- Negative entries ---

bool CacheReader::is_known_absent(const CachePath& at, Deadline deadline) {
  if (negatives_.size() == 0) return false;
  const std::optional<Stamp> stamp = negatives_.find(at.absence_id());
  if (!stamp || !at.make_current(deadline)) return false;
  return at.check_path(*stamp) == Validity::valid || !rule_enabled(Rule::kNegativeRecord);
}

}  // namespace ragfs

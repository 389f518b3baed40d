#include "ragfs/cache/coherence/cache_reader.h"

#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/fill_coordinator.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {
namespace {

constexpr uint32_t kChecksumOneIn = 1024;  // sampling rate of checksum verification for hits in memory

// Stores in the entry's buffer (`validated_at`) the sequence number that was current before `records` were read. Later
// hits skip the records until a mutation that may cover the entry gets a higher number.
void mark_validated(const Bytes& object, const Observation& records) {
  if (std::atomic<uint64_t>* validated_at = object.user_data())
    validated_at->store(records.clock, std::memory_order_release);
}

CacheCounter rejection_counter(Validity validity) {
  switch (validity) {
    case Validity::expired: return CacheCounter::expired;
    case Validity::mutation_running: return CacheCounter::mutation_running;
    case Validity::stale_subtree: return CacheCounter::stale_generation;
    case Validity::stale_path: return CacheCounter::stale_record;
    default: return CacheCounter::stale_epoch;
  }
}

}  // namespace

CacheReader::CacheReader(const CoherenceConfig& config, const DomainClock& clock, const EpochState& epochs,
                         const MutationTable& table, CacheTiers& tiers, NegativeCache& negatives,
                         FillCoordinator& fills, CacheCounters& counters)
    : verify_dram_(config.verify_dram),
      revalidates_other_epochs_(config.verify_inherited),
      clock_(clock),
      epochs_(epochs),
      table_(table),
      tiers_(tiers),
      near_(tiers.near()),
      negatives_(negatives),
      fills_(fills),
      counters_(counters) {}

// --- The algorithm of blocking and non-blocking lookups ---

template <typename Header, typename Get>
inline Validity CacheReader::get_and_validate(const CachePath& at, const Observation& records, const Header& header,
                                              const Get& get) {
  if (!get()) return Validity::absent;
  // Entries carry the epoch XOR a salt of their backend identity, so a new salt invalidates only that identity.
  return validate_entry(header, records, epochs_.current() ^ at.backend->salt, clock_);
}

// Most hits need no records: either none exist (`last_mutation` is 0), or the entry was validated after the last
// mutation that may cover it. `last_mutation` is an upper bound, and exceeds every sequence number while such a
// mutation is running. Only an entry in memory keeps `validated_at`.
template <typename Header, typename Get>
inline Validity CacheReader::find_valid(const CachePath& at, ObjectKind kind, uint64_t key_hash, bool in_memory,
                                        const Bytes& object, const Header& header, const Get& get) {
  const uint64_t last_mutation = table_.empty() ? 0 : table_.last_mutation(key_hash);
  if (last_mutation == 0 || in_memory) {
    const Validity validity = get_and_validate(at, Observation{}, header, get);
    if (validity != Validity::valid || last_mutation == 0) return validity;
    std::atomic<uint64_t>* const validated_at = object.user_data();
    if (validated_at != nullptr && (validated_at->load(std::memory_order_acquire) >= last_mutation ||
                                    skip_unrelated_subtrees(at, key_hash, *validated_at))) {
      return Validity::valid;
    }
  }
  return find_by_records(at, kind, object, header, get);
}

// Tries the MutationTable's lock-free hash buckets first. Unrelated paths share them, so a rejection is checked again
// with the exact records, under their locks. Each attempt repeats the get, because records must be read before it.
template <typename Header, typename Get>
Validity CacheReader::find_by_records(const CachePath& at, ObjectKind kind, const Bytes& object, const Header& header,
                                      const Get& get) {
  Validity validity = Validity::absent;
  for (const bool exactly : {false, true}) {
    const Observation records = observe(at, kind, exactly);
    validity = get_and_validate(at, records, header, get);
    if (validity == Validity::valid) mark_validated(object, records);
    if (!is_rejected_by_records(validity) || records.exact) break;
  }
  return validity;
}

Observation CacheReader::observe(const CachePath& at, ObjectKind kind, bool exactly) const {
  return exactly ? table_.observe_exactly(at.trail(), kind) : table_.observe(at.trail(), kind);
}

// last_mutation() counts subtree mutations anywhere. This counts only those that affect the entry's shard, its
// ancestor at depth 3. If the entry is still valid, returns true and advances `validated_at` for later hits.
// Unlike records, the shard's last mutation may be read after the get, because it is never dropped. The clock is read
// first, so that every mutation up to `sequence` is visible as running or as finished.
bool CacheReader::skip_unrelated_subtrees(const CachePath& at, uint64_t key_hash,
                                          std::atomic<uint64_t>& validated_at) const {
  const uint64_t sequence = table_.clock();
  const uint64_t last_mutation = table_.last_mutation_in_shard(at.backend->seeds.root_id, at.path, key_hash);
  if (validated_at.load(std::memory_order_acquire) < last_mutation) return false;
  validated_at.store(sequence, std::memory_order_release);
  return true;
}

bool CacheReader::should_verify_checksum(Tier tier) const {
  if (!is_in_memory(tier) || verify_dram_ == VerifyDram::always) return true;
  if (verify_dram_ == VerifyDram::off) return false;
  thread_local uint32_t hits = 0;
  return ++hits % kChecksumOneIn == 0;
}

void CacheReader::drop_damaged(const CacheKey& key, Tier tier, Deadline deadline) {
  counters_.add(CacheCounter::damaged);
  if (tier == Tier::near) return near_->erase(key);
  (void)tiers_.provider().erase(key, deadline);  // the entry is rejected even if this fails
}

// --- Non-blocking lookups ---

// The envelope names the kind, identity and path, so the hash of the key is enough to find the entry. Entries that can
// expire are left to lookup(), which also counts rejections.
bool CacheReader::try_find(const CachePath& at, ObjectKind kind, Bytes& object, PeekedHeader& header) {
  if (!tiers_.has_memory_tier()) return false;
  const uint64_t key_hash = tiers_.key_hash(at, kind);
  const auto get = [&] {
    RAGFS_PAUSE_POINT("lookup.before_get");
    object = near_ ? near_->get_by_hash(key_hash) : tiers_.provider().get_by_hash(key_hash);
    RAGFS_PAUSE_POINT("lookup.after_get");
    return peek_header(object.view(), kind, at.backend->identity_hash, at.path.text(), header) &&
           header.expires_at_ns == 0;
  };
  if (find_valid(at, kind, key_hash, true, object, header, get) != Validity::valid) return false;
  const Tier tier = near_ ? Tier::near : Tier::provider;
  if (should_verify_checksum(tier) && !decode_envelope(object.view(), true)) {
    drop_damaged(tiers_.key(at, kind), tier, Deadline::in_ms(0));
    return false;
  }
  if (near_) near_->count(NearCounter::hits);
  return true;
}

std::optional<Bytes> CacheReader::try_payload(const CachePath& at, ObjectKind kind, int64_t& filled_at_ns) {
  std::optional<Bytes> payload(std::in_place);
  PeekedHeader header;
  if (try_find(at, kind, *payload, header)) {
    filled_at_ns = header.filled_at_ns;
    payload->remove_prefix(header.payload_at);
  } else {
    payload.reset();
  }
  return payload;
}

std::optional<CacheHit> CacheReader::try_lookup(const CachePath& at, ObjectKind kind) {
  Bytes object;
  PeekedHeader header;
  if (!try_find(at, kind, object, header)) return std::nullopt;
  const std::optional<DecodedEnvelope> decoded = decode_envelope(object.view(), false);
  if (!decoded) return std::nullopt;
  return CacheHit{std::move(object), *decoded};
}

bool CacheReader::is_certain_miss(const CachePath& at, ObjectKind kind) {
  return near_ == nullptr && tiers_.provider().is_absent(tiers_.key_hash(at, kind));
}

// --- Blocking lookups ---

bool CacheReader::decode(const Query& query, GetResult fetched, CacheHit& entry) {
  if (!fetched || !fetched->has_value()) return false;
  entry.object = std::move(**fetched);
  const std::optional<DecodedEnvelope> decoded =
      decode_envelope(entry.object.view(), should_verify_checksum(query.tier));
  if (!decoded || decoded->info.kind != query.kind || decoded->info.identity_hash != query.at.backend->identity_hash ||
      decoded->info.path != query.at.path.text()) {
    drop_damaged(query.key, query.tier, query.deadline);
    return false;
  }
  entry.envelope = *decoded;
  return true;
}

LookupResult CacheReader::make_result(const Query& query, Validity validity, CacheHit&& entry) {
  if (validity == Validity::valid) return {.hit = std::move(entry)};
  if (validity == Validity::absent) return {};
  counters_.add(rejection_counter(validity));
  if (query.tier == Tier::near) {
    near_->count(NearCounter::stale);
    return {};
  }
  // The caller can revalidate a file entry of another epoch against the backend's version. With `inherited: discard`
  // it is a miss instead. That setting does not apply to a shared backend, which other processes write too: all its
  // entries appear to be of another epoch (BackendDomain::write_salt), so that each hit is revalidated.
  const bool revalidates =
      revalidates_other_epochs_ || query.at.backend->use.shared || !rule_enabled(Rule::kInheritedDiscard);
  const bool has_version = query.kind == ObjectKind::file;
  if (validity == Validity::other_epoch && revalidates && has_version) return {.old_epoch = std::move(entry)};
  return {};
}

LookupResult CacheReader::lookup_in_tier(const Query& query) {
  CacheHit entry;
  const auto get = [&] {
    RAGFS_PAUSE_POINT("lookup.before_get");
    GetResult fetched = query.tier == Tier::near ? GetResult(near_->get(query.key, query.prefetch))
                                                 : tiers_.provider().get(query.key, query.deadline);
    RAGFS_PAUSE_POINT("lookup.after_get");
    return decode(query, std::move(fetched), entry);
  };
  const Validity validity = find_valid(query.at, query.kind, query.key.hash(), is_in_memory(query.tier), entry.object,
                                       entry.envelope.info, get);
  return make_result(query, validity, std::move(entry));
}

LookupResult CacheReader::lookup(const CachePath& at, ObjectKind kind, Deadline deadline) {
  const CacheKey key = tiers_.key(at, kind);
  const Query in_provider{at, kind, key, deadline, Tier::provider};
  // The near cache holds no entries of shared backends, because they need revalidation on every read.
  if (near_ == nullptr || !near_->is_open() || at.backend->use.shared) {
    tiers_.provider().prefetch(key.hash());  // a hint for the CPU cache; does no I/O
    return lookup_in_tier(in_provider);
  }
  LookupResult result = lookup_in_tier({at, kind, key, deadline, Tier::near});
  if (result.hit) {
    near_->count(NearCounter::hits);
    return result;
  }
  // Register before the get, so that a concurrent mutation keeps its record until the copy has been stored.
  const std::optional<FillRegistration> registration = fills_.begin_near_copy();
  result = lookup_in_tier(in_provider);
  if (!result.hit) return result;
  RAGFS_PAUSE_POINT("near.before_copy");
  if (registration) fills_.copy_to_near(at, *result.hit, /*prefetch=*/false);
  return result;
}

// --- Batch lookups ---

std::vector<size_t> CacheReader::lookup_round(std::span<const LookupKey> keys, std::span<const size_t> indexes,
                                              bool exactly, bool prefetch, Deadline deadline,
                                              std::span<LookupResult> results) {
  std::vector<Observation> records;
  std::vector<CacheKey> cache_keys;
  records.reserve(indexes.size());
  cache_keys.reserve(indexes.size());
  for (const size_t i : indexes) {
    records.push_back(observe(*keys[i].at, keys[i].kind, exactly));
    cache_keys.push_back(tiers_.key(*keys[i].at, keys[i].kind));
  }
  GuardedProvider& provider = tiers_.provider();
  RAGFS_PAUSE_POINT("lookup_many.before_get");
  std::vector<GetResult> fetched =
      prefetch ? provider.peek_many(cache_keys, deadline) : provider.get_many(cache_keys, deadline);
  RAGFS_PAUSE_POINT("lookup_many.after_get");
  std::vector<size_t> undecided;
  for (size_t n = 0; n < indexes.size(); ++n) {
    const size_t i = indexes[n];
    const Query query{*keys[i].at, keys[i].kind, cache_keys[n], deadline, Tier::provider};
    CacheHit entry;
    if (!decode(query, std::move(fetched[n]), entry)) continue;
    const uint64_t epoch = epochs_.current();
    const Validity validity = validate_entry(entry.envelope.info, records[n], epoch ^ query.at.backend->salt, clock_);
    if (validity == Validity::valid) mark_validated(entry.object, records[n]);
    if (is_rejected_by_records(validity) && !records[n].exact) {
      undecided.push_back(i);
    } else {
      results[i] = make_result(query, validity, std::move(entry));
    }
  }
  return undecided;
}

std::vector<LookupResult> CacheReader::lookup_many(std::span<const LookupKey> keys, Deadline deadline,
                                                   NearCopy near_copy) {
  const bool prefetch = near_copy == NearCopy::prefetch;
  const bool uses_near = near_ != nullptr && near_->is_open();
  const std::optional<FillRegistration> registration =
      uses_near && near_copy != NearCopy::no ? fills_.begin_near_copy() : std::nullopt;
  std::vector<LookupResult> results(keys.size());
  std::vector<size_t> remote;
  for (size_t i = 0; i < keys.size(); ++i) {
    const auto& [at, kind] = keys[i];
    if (uses_near && !at->backend->use.shared) {
      results[i] = lookup_in_tier({*at, kind, tiers_.key(*at, kind), deadline, Tier::near, prefetch});
      if (results[i].hit && !prefetch) near_->count(NearCounter::hits);
    }
    if (!results[i].hit) remote.push_back(i);
  }
  if (remote.empty()) return results;
  const std::vector<size_t> undecided = lookup_round(keys, remote, false, prefetch, deadline, results);
  if (!undecided.empty()) lookup_round(keys, undecided, true, prefetch, deadline, results);
  for (const size_t i : remote) {
    results[i].copied_to_near = registration && results[i].hit && !keys[i].at->backend->use.shared;
    if (results[i].copied_to_near) fills_.copy_to_near(*keys[i].at, *results[i].hit, prefetch);
  }
  return results;
}

// --- Negative entries ---

bool CacheReader::is_known_absent(const CachePath& at) {
  if (negatives_.size() == 0) return false;
  // The path may since have been created as a file or as a directory, so both of its records are checked.
  const Observation as_file = table_.observe_exactly(at.trail(), ObjectKind::file);
  // Always ObjectKind::listing, unless a test disables Rule::kNegativeAncestors.
  const ObjectKind listing = invalidates_negative_entry(ObjectKind::listing) ? ObjectKind::listing : ObjectKind::file;
  const Observation as_listing = table_.observe_exactly(at.trail(), listing);
  const std::optional<NegativeCache::Absence> absence = negatives_.find(at.trail().self());
  if (!absence) return false;
  // The records that would invalidate an entry of another epoch have been dropped. Negative entries store the epoch
  // without a salt.
  if (absence->epoch != epochs_.current() && rule_enabled(Rule::kNegativeEpoch)) return false;
  if (!rule_enabled(Rule::kNegativeRecord)) return true;
  return !as_file.changed_since(absence->start) && !as_listing.changed_since(absence->start);
}

}  // namespace ragfs

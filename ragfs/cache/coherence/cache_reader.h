// CacheReader: finds valid entries in the cache. Non-blocking, blocking and batch lookups all use validate_entry().
//
// Guarantee: a lookup that starts after a mutation returned, in any process, never yields older data. A lookup makes
// the view of the invalidation log current, gets the entry, and compares its stamp with the view's records. An entry
// whose delete failed, or that a slow fill stored after the delete, is rejected by its stamp. Correctness therefore
// never depends on a provider call succeeding. This class does not call backends.
//
// Checking the subtrees above an entry takes one hash per ancestor. An entry in memory therefore keeps `validated_at`,
// the view's position at its last such check, in Bytes::user_data(). Hits skip the check until some subtree changes.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "ragfs/cache/coherence/cache_hit.h"
#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/coherence/validation.h"
#include "ragfs/cache/stats/cache_counters.h"
#include "ragfs/cache/tiers/negative_cache.h"

namespace ragfs {

struct LookupKey {
  const CachePath* at;  // the path and its backend identity
  ObjectKind kind;
};

struct LookupResult {
  std::optional<CacheHit> hit;  // see is_servable()
  // An entry that needs revalidation. A file may be served once the backend confirms its version.
  std::optional<CacheHit> unconfirmed;
  bool copied_to_near = false;
};

// Whether a lookup copies the provider's entries to the near cache. With `prefetch`, the lookup does not count as a
// use and the copies are the first to be evicted.
enum class NearCopy : uint8_t { no, yes, prefetch };

// Where a lookup searches.
enum class Reach : uint8_t { memory, provider };

class CacheReader {
 public:
  CacheReader(const CacheClock& clock, CacheTiers& tiers, NegativeCache& negatives, CacheCounters& counters);

  // Looks in the near cache, then in the provider. A provider error counts as a miss.
  LookupResult lookup(const CachePath& at, ObjectKind kind, Deadline deadline);
  // One result per key, in one round trip to the provider. All keys must belong to one identity.
  std::vector<LookupResult> lookup_many(std::span<const LookupKey> keys, Deadline deadline,
                                        NearCopy near_copy = NearCopy::no);

  // Looks only in this process's memory and never blocks. lookup() may still find what these miss.
  std::optional<CacheHit> try_lookup(const CachePath& at, ObjectKind kind);
  // The same without decoding the envelope. Sets `validity` on a hit.
  std::optional<Bytes> try_payload(const CachePath& at, ObjectKind kind, Validity& validity);
  bool has_memory_tier() const { return tiers_.has_memory_tier(); }
  // After a non-blocking lookup missed: true if lookup() would certainly miss too. That requires a provider that can
  // rule out the key without blocking (CacheProvider::is_absent()). Always false with a near cache.
  bool is_certain_miss(const CachePath& at, ObjectKind kind);

  // Returns an entry that may be served or revalidated, in order to compare it. That is not counted as a use.
  std::optional<CacheHit> peek(const CachePath& at, ObjectKind kind, Reach reach, Deadline deadline);

  // True if the negative cache has a valid entry for `at`.
  bool is_known_absent(const CachePath& at, Deadline deadline);

 private:
  enum class Tier : uint8_t { provider, near };
  struct Query {
    const CachePath& at;
    ObjectKind kind;
    CacheKey key;
    Deadline deadline;
    bool is_current;  // the result of CachePath::make_current()
    NearCopy near_copy;
  };

  // Validates the entry in `object` with a current view. `Header` is PeekedHeader or EnvelopeInfo.
  template <typename Header>
  Validity validate(const CachePath& at, ObjectId id, const Bytes& object, const Header& header) const;

  // For an entry that has this `validity`: if its version has been confirmed since, gives `entry` the stamp
  // and the age of that confirmation. Returns the new validity. The stored envelope is unchanged.
  Validity apply_confirmation(const CachePath& at, Validity validity, DecodedEnvelope& entry) const;
  // The same for try_find().
  Validity try_confirm(const CachePath& at, Validity validity, const Bytes& object, PeekedHeader& header) const;

  // The common part of try_lookup() and try_payload(). On a hit, `object` is the whole envelope.
  bool try_find(const CachePath& at, ObjectKind kind, Bytes& object, PeekedHeader& header, Validity& validity);

  Query make_query(const CachePath& at, ObjectKind kind, Deadline deadline, NearCopy near_copy) const;
  LookupResult lookup_near(const Query& query);
  // Validates the provider's response, and copies a valid entry to the near cache.
  LookupResult accept_from_provider(const Query& query, GetResult fetched);
  // Decodes and validates the result of a get. Empty unless it is an intact entry.
  std::optional<CacheHit> decode(const Query& query, Tier tier, GetResult fetched);
  // The same, and counts and reports a rejected entry.
  LookupResult evaluate(const Query& query, Tier tier, GetResult fetched);
  void copy_to_near(const Query& query, const CacheHit& hit);

  bool should_verify_checksum(Tier tier) const;
  void drop_damaged(const CacheKey& key, Tier tier, Deadline deadline);

  const CacheClock& clock_;
  CacheTiers& tiers_;
  NearTier* const near_;  // of tiers_; may be nullptr
  NegativeCache& negatives_;
  CacheCounters& counters_;
};

}  // namespace ragfs

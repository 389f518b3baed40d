// CacheReader: finds valid entries in the cache. Non-blocking, blocking and batch lookups all use validate_entry().
//
// Guarantee: a lookup that starts after a mutation has returned, in any process, never yields data from before that
// mutation. A lookup first brings this process's view of the invalidation log up to date. It then gets the entry, and
// compares the entry's stamp with the changes that the view has recorded. This comparison also rejects an entry whose
// delete failed, or that a slow fill stored after the delete. Correctness therefore never depends on the success of a
// provider call. This class does not call backends.
//
// To find out whether a subtree above an entry has changed, a lookup must hash the path of each ancestor. To save that
// work, an entry in memory keeps `validated_at` in Bytes::user_data(): the log position at which it last passed this
// test. Hits skip the test until the log reports a change of any subtree.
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
  std::optional<CacheHit> hit;  // an entry that may be served; see is_servable()
  // An entry that needs revalidation. A file may be served once the backend confirms its version.
  std::optional<CacheHit> unconfirmed;
  bool copied_to_near = false;
};

// Whether a lookup copies the provider's entries to the near cache, which is in this process's memory. With `prefetch`,
// it copies them, but the lookup does not count as a use and the copies are the first to be evicted.
enum class NearCopy : uint8_t { no, yes, prefetch };

// Whether a lookup searches only this process's memory, or may also ask the provider.
enum class Reach : uint8_t { memory, provider };

class CacheReader {
 public:
  CacheReader(const CacheClock& clock, CacheTiers& tiers, NegativeCache& negatives, CacheCounters& counters);

  // Looks in the near cache (local copies of a remote provider's entries), then in the provider. A provider error
  // counts as a miss.
  LookupResult lookup(const CachePath& at, ObjectKind kind, Deadline deadline);
  // One result per key, in one round trip to the provider. All keys must belong to one identity.
  std::vector<LookupResult> lookup_many(std::span<const LookupKey> keys, Deadline deadline,
                                        NearCopy near_copy = NearCopy::no);

  // try_lookup() and try_payload() look only in this process's memory and never block. If they miss, lookup() may still
  // find the entry.
  std::optional<CacheHit> try_lookup(const CachePath& at, ObjectKind kind);
  // Like try_lookup(), but returns only the entry's content and does not decode its metadata. Sets `validity` on a hit.
  std::optional<Bytes> try_payload(const CachePath& at, ObjectKind kind, Validity& validity);
  bool has_memory_tier() const { return tiers_.has_memory_tier(); }
  // Call this after a non-blocking lookup has missed. Returns true if lookup() would certainly miss too. That requires
  // a provider that can rule out the key without blocking (CacheProvider::is_absent()). Always false with a near cache.
  bool is_certain_miss(const CachePath& at, ObjectKind kind);

  // Returns the entry if it may be served or only needs a revalidation. This is for callers that inspect the entry
  // without serving it, so the lookup does not count as a use for eviction.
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
    bool is_current;  // true if the view of the log is up to date for this call
    NearCopy near_copy;
    bool is_read;  // false if the caller only inspects the entry
  };

  // Validates the entry in `object`. The view of the log must be current. `Header` is PeekedHeader or EnvelopeInfo.
  template <typename Header>
  Validity validate(const CachePath& at, ObjectId id, const Bytes& object, const Header& header) const;

  // `validity` is the result of validating `entry`. If the backend has confirmed the entry's version since it was
  // stored (confirmations.h), this gives `entry` the stamp and the age of that confirmation. Returns the new validity.
  // The copy in the provider is not changed. With `is_read`, the confirmation counts as used.
  Validity apply_confirmation(const CachePath& at, Validity validity, DecodedEnvelope& entry, bool is_read) const;
  // Gives `header` a newer stamp and age if the backend has confirmed the entry's version since the entry was stored,
  // and returns the new validity. This is apply_confirmation() for non-blocking lookups.
  Validity try_confirm(const CachePath& at, Validity validity, const Bytes& object, PeekedHeader& header) const;

  // The non-blocking lookup behind try_lookup() and try_payload(). On a hit, `object` holds the entry's header and
  // content.
  bool try_find(const CachePath& at, ObjectKind kind, Bytes& object, PeekedHeader& header, Validity& validity);

  Query make_query(const CachePath& at, ObjectKind kind, Deadline deadline, NearCopy near_copy) const;
  LookupResult lookup_near(const Query& query);
  // Validates the provider's response, and copies a valid entry to the near cache in this process's memory, if any.
  LookupResult accept_from_provider(const Query& query, GetResult fetched);
  // Decodes and validates the bytes that a get has returned. Returns nullopt if the entry is missing or damaged.
  std::optional<CacheHit> decode(const Query& query, Tier tier, GetResult fetched);
  // Like decode(), but also counts a rejected entry, and tells the scanner about an entry that needs a revalidation.
  LookupResult evaluate(const Query& query, Tier tier, GetResult fetched);
  void copy_to_near(const Query& query, const CacheHit& hit);

  bool should_verify_checksum(Tier tier) const;
  void drop_damaged(const CacheKey& key, Tier tier, Deadline deadline);

  const CacheClock& clock_;
  CacheTiers& tiers_;
  NearTier* const near_;  // local copies of a remote provider's entries; owned by tiers_; may be nullptr
  NegativeCache& negatives_;
  CacheCounters& counters_;
};

}  // namespace ragfs

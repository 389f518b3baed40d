// CacheReader: finds valid entries in the cache. Non-blocking, blocking and batch lookups all use validate_entry().
//
// Guarantee: a lookup that starts after a mutation returned never yields older data. An entry whose delete failed, or
// that a slow fill stored after the delete, is rejected by its sequence number. Correctness therefore never depends on
// a provider call succeeding. This class does not call backends.
//
// A lookup checks an entry against the mutation records in up to three steps (see mutation_table.h). Each step is more
// precise and more expensive than the previous one, and runs only if that one could not accept the entry:
// 1. An entry in memory keeps `validated_at`, the sequence number at its last validation, in Bytes::user_data(). Each
//    mutation updates a summary word, an atomic that holds a count of running mutations and the highest sequence number
//    so far. The lookup loads two words: one selected by the key's hash, and one for all subtree mutations. If neither
//    shows a running mutation or a number above `validated_at`, the last validation still holds.
// 2. The MutationTable's lock-free hash buckets give an upper bound of the records. Unrelated paths share buckets, so
//    this step may reject a valid entry.
// 3. The exact records are read under their locks.
//
// Steps 2 and 3 read the records before they get the entry. In the other order, the entry could be deleted and its
// record dropped between the two reads, and the stale entry would be accepted.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <optional>
#include <span>
#include <vector>

#include "ragfs/cache/cache_counters.h"
#include "ragfs/cache/coherence/cache_hit.h"
#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/coherence/coherence_config.h"
#include "ragfs/cache/coherence/epoch_state.h"
#include "ragfs/cache/coherence/validation.h"
#include "ragfs/cache/negative_cache.h"

namespace ragfs {

class FillCoordinator;

struct LookupKey {
  const CachePath* at;  // the path and its backend identity
  ObjectKind kind;
};

struct LookupResult {
  std::optional<CacheHit> hit;
  // An intact file entry of another epoch. It may be served once the backend confirms its version.
  std::optional<CacheHit> old_epoch;
  bool copied_to_near = false;  // set by lookup_many() only
};

// Whether lookup_many() copies the provider's entries to the near cache. With `prefetch`, the lookup does not count as
// a use and the copies are the first to be evicted.
enum class NearCopy : uint8_t { no, yes, prefetch };

class CacheReader {
 public:
  CacheReader(const CoherenceConfig& config, const DomainClock& clock, const EpochState& epochs,
              const MutationTable& table, CacheTiers& tiers, NegativeCache& negatives, FillCoordinator& fills,
              CacheCounters& counters);

  // Looks in the near cache, then in the provider. A provider error counts as a miss.
  LookupResult lookup(const CachePath& at, ObjectKind kind, Deadline deadline);
  // One result per key. Takes one round trip to the provider, and a second one for the keys that need step 3. Those
  // keys are fetched again because a lookup must read the records before the entry.
  std::vector<LookupResult> lookup_many(std::span<const LookupKey> keys, Deadline deadline,
                                        NearCopy near_copy = NearCopy::no);

  // Looks only in this process's memory and never blocks. lookup() may still find what these miss.
  std::optional<CacheHit> try_lookup(const CachePath& at, ObjectKind kind);
  // The same without decoding the envelope. Sets `filled_at_ns` on a hit.
  std::optional<Bytes> try_payload(const CachePath& at, ObjectKind kind, int64_t& filled_at_ns);
  bool has_memory_tier() const { return tiers_.has_memory_tier(); }
  // After a non-blocking lookup missed: true if lookup() would certainly miss too. That requires a provider that can
  // rule out the key without blocking (CacheProvider::is_absent()). Always false with a near cache.
  bool is_certain_miss(const CachePath& at, ObjectKind kind);

  // True if the negative cache has a valid entry for `at`.
  bool is_known_absent(const CachePath& at);

 private:
  enum class Tier : uint8_t { provider, near };
  struct Query {
    const CachePath& at;
    ObjectKind kind;
    const CacheKey& key;
    Deadline deadline;
    Tier tier;
    bool prefetch = false;
  };

  // In these three templates, `get()` fetches the entry into `object` and `header`, and returns false if there is none.
  // It may be called several times. `Header` is PeekedHeader for non-blocking lookups, and otherwise EnvelopeInfo.
  //
  // Looks up one key: runs step 1 if the entry is `in_memory`, and then find_by_records() if necessary.
  template <typename Header, typename Get>
  Validity find_valid(const CachePath& at, ObjectKind kind, uint64_t key_hash, bool in_memory, const Bytes& object,
                      const Header& header, const Get& get);
  // Runs steps 2 and 3, and sets `validated_at` of a valid entry.
  template <typename Header, typename Get>
  Validity find_by_records(const CachePath& at, ObjectKind kind, const Bytes& object, const Header& header,
                           const Get& get);
  // Calls `get()` once and validates the entry against `records`, which the caller has read before.
  template <typename Header, typename Get>
  Validity get_and_validate(const CachePath& at, const Observation& records, const Header& header, const Get& get);
  // Reads the records that cover the entry: under their locks if `exactly`, else from the lock-free hash buckets.
  Observation observe(const CachePath& at, ObjectKind kind, bool exactly) const;
  // The second attempt of step 1. The first attempt fails after a subtree mutation anywhere, because one summary word
  // counts them all. This attempt replaces that word with the words for the entry's shard (its ancestor at depth 3,
  // such as /acme/resources/faq) and for subtrees above the shards. If the entry passes, advances `validated_at`, so
  // that the next hit passes the first attempt, and returns true.
  bool skip_unrelated_subtrees(const CachePath& at, uint64_t key_hash, std::atomic<uint64_t>& validated_at) const;

  // The common part of try_lookup() and try_payload(). On a hit, `object` is the whole envelope.
  bool try_find(const CachePath& at, ObjectKind kind, Bytes& object, PeekedHeader& header);
  LookupResult lookup_in_tier(const Query& query);
  // One round trip for the keys with these indexes. Returns the indexes that need the exact records.
  std::vector<size_t> lookup_round(std::span<const LookupKey> keys, std::span<const size_t> indexes, bool exactly,
                                   bool prefetch, Deadline deadline, std::span<LookupResult> results);
  // Moves the result of a get into `entry`. False if there is no intact entry of the queried path.
  bool decode(const Query& query, GetResult fetched, CacheHit& entry);
  // Counts a rejected entry, and decides whether an entry of another epoch is returned for revalidation.
  LookupResult make_result(const Query& query, Validity validity, CacheHit&& entry);

  bool is_in_memory(Tier tier) const { return tier == Tier::near || tiers_.provider().capabilities().zero_copy; }
  bool should_verify_checksum(Tier tier) const;
  void drop_damaged(const CacheKey& key, Tier tier, Deadline deadline);

  const VerifyDram verify_dram_;
  const bool revalidates_other_epochs_;
  const DomainClock& clock_;
  const EpochState& epochs_;
  const MutationTable& table_;
  CacheTiers& tiers_;
  NearTier* const near_;  // of tiers_; may be nullptr
  NegativeCache& negatives_;
  FillCoordinator& fills_;  // registers and stores the copies to the near cache
  CacheCounters& counters_;
};

}  // namespace ragfs

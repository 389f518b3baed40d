// DomainState: the state that a run passes to the next one, so that the epoch can continue.
//
// CoherenceDomain::state() produces it at a clean shutdown, and the clean marker (recovery/clean_marker.h) stores it in
// the provider. Times are those of DomainClock::now_ns().
// Thread-safety: plain values.
#pragma once

#include <cstdint>
#include <vector>

namespace ragfs {

// A record of the mutation table that could not be dropped.
struct RecordSnapshot {
  uint64_t id = 0;                  // hash of the path (PathTrail), seeded with DomainState::seed
  uint64_t value = 0;               // sequence number of the last mutation
  int64_t marked_until_ns = 0;      // expiry of the unknown-put mark; 0 = not marked, INT64_MAX = never
  std::vector<uint64_t> ancestors;  // IDs that the record can fold into, outermost first
  friend bool operator==(const RecordSnapshot&, const RecordSnapshot&) = default;
};

// A salt is a value per backend identity that is mixed into the epoch of its entries. Changing it has the effect of a
// new epoch for that identity alone. The salt is saved only if the identity was cached during the whole run. Any other
// identity gets a new salt in the next run, so its entries are revalidated although the epoch is unchanged.
struct IdentitySalt {
  uint64_t identity_hash = 0;
  uint64_t salt = 0;  // valid entries of the identity carry the epoch XOR this value
  friend bool operator==(const IdentitySalt&, const IdentitySalt&) = default;
};

struct DomainState {
  uint64_t epoch = 0;
  uint64_t clock = 0;        // the last sequence number
  uint64_t seed = 0;         // of the PathTrail IDs
  int64_t closed_at_ns = 0;  // lets the next run detect a wall clock that stepped back
  std::vector<IdentitySalt> identities;
  std::vector<RecordSnapshot> paths;     // records that invalidate a single path
  std::vector<RecordSnapshot> subtrees;  // records that also invalidate everything below their path
  friend bool operator==(const DomainState&, const DomainState&) = default;
};

}  // namespace ragfs

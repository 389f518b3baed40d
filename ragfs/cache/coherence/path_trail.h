// PathTrail: the IDs (hashes) of a path and all its ancestors, for lookups in the mutation table.
//
// For /a/b, the trail holds the IDs of /, /a and /a/b. Up to depth 15, an ID is the hash of its whole path, so id_at()
// can compute one ID without those of the ancestors. That would take quadratic time for a very deep path, so a deeper
// ID is the hash of the last component, seeded with the parent's ID. The seed of the IDs is secret and differs per
// backend identity, so an attacker cannot construct collisions. IDs are not used in cache keys, which must be equal in
// all processes.
//
// text_hash() is not an ID, and its seed is not secret. MutationTable derives KeySpace::key_hash() from it, so that a
// mutation updates the same summary word that a lookup selects by the hash of its cache key.
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/path.h"

namespace ragfs {

// The hash seeds of one backend identity.
struct PathSeeds {
  uint64_t root_id = 0;  // the ID of the root, and the secret seed of the other IDs
  uint64_t text = 0;     // the seed of text_hash(); equals KeySpace::text_seed()
};

class PathTrail {
 public:
  PathTrail(const PathSeeds& seeds, PathView path);

  // Returns the ID of the ancestor of `path` at `depth`, or of `path` itself if it is not that deep. Computes only one
  // hash. `depth` must be below 16.
  static uint64_t id_at(uint64_t root_id, PathView path, size_t depth);

  // Number of IDs: depth + 1. Index 0 is the root, size() - 1 the path itself.
  size_t size() const noexcept { return size_; }
  uint64_t operator[](size_t index) const noexcept { return ids()[index]; }
  uint64_t self() const noexcept { return ids()[size_ - 1]; }
  const uint64_t* ids() const noexcept { return spilled_.empty() ? inline_.data() : spilled_.data(); }
  // The hash of the whole path with PathSeeds::text.
  uint64_t text_hash() const noexcept { return text_hash_; }

 private:
  static constexpr size_t kInlineIds = 16;  // deeper paths take one allocation

  size_t size_ = 1;
  uint64_t text_hash_ = 0;
  std::array<uint64_t, kInlineIds> inline_;  // left uninitialized for speed
  std::vector<uint64_t> spilled_;
};

}  // namespace ragfs

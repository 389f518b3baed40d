// Non-cryptographic hash functions (XXH3) for cache keys, checksums and hash tables.
//
// An attacker can construct collisions; use SHA-256 where that matters.
// Thread safety: pure functions.
#pragma once

#ifndef XXH_INLINE_ALL
#define XXH_INLINE_ALL
#endif
#ifndef NDEBUG
#define XXH_NO_INLINE_HINTS 1  // forced inlining does not compile with -Og
#endif
#include <xxhash.h>

#include <cstdint>
#include <string_view>

namespace ragfs {

struct Hash128 {
  uint64_t high = 0;
  uint64_t low = 0;
  friend bool operator==(const Hash128&, const Hash128&) = default;
};

inline uint64_t hash64(std::string_view bytes, uint64_t seed = 0) {
  return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

inline Hash128 hash128(std::string_view bytes, uint64_t seed = 0) {
  const XXH128_hash_t hash = XXH3_128bits_withSeed(bytes.data(), bytes.size(), seed);
  return {hash.high64, hash.low64};
}

// Mixes `value` so that every output bit depends on every input bit (MurmurHash3's finalizer, public domain).
inline uint64_t mix64(uint64_t value) {
  value ^= value >> 33;
  value *= 0xff51afd7ed558ccdULL;
  value ^= value >> 33;
  value *= 0xc4ceb9fe1a85ec53ULL;
  return value ^ (value >> 33);
}

}  // namespace ragfs

// GhostTable: the ghost queue of the S3-FIFO eviction policy (s3_fifo.h). Stores a 4-byte fingerprint of each recently
// evicted object.
//
// The table is 16-way set associative, with FIFO replacement in each set. A false positive (about 1 in 2^31 per stored
// fingerprint) only places an object in the main queue instead of the small one.
//
// Thread-safety: none; protected by the shard's lock.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

namespace ragfs {

class GhostTable {
 public:
  // Remembers about the last `capacity` hashes. The table grows as needed and never shrinks.
  void add(uint64_t hash, size_t capacity);
  // Removes the hash and returns true if it was present.
  bool take(uint64_t hash) noexcept;
  size_t memory_bytes() const noexcept { return slots_.capacity() * sizeof(uint32_t); }

 private:
  static constexpr size_t kWays = 16;  // one cache line
  static uint32_t fingerprint_of(uint64_t hash) noexcept { return static_cast<uint32_t>(hash) | 1; }
  uint32_t* set_of(uint32_t fingerprint) noexcept {
    return slots_.data() + (fingerprint >> 1 & (slots_.size() / kWays - 1)) * kWays;
  }
  void grow();

  std::vector<uint32_t> slots_;  // sets of kWays, newest first, 0 = free
};

}  // namespace ragfs

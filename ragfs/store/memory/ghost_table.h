// GhostTable: the ghost queue of the S3-FIFO eviction policy (s3_fifo.h). Stores a 2-byte fingerprint of each recently
// evicted object.
//
// The table is 16-way set associative, with FIFO replacement in each set. A false positive (about 1 in 2,000
// lookups) only makes a new object count as reused.
//
// Thread-safety: none; protected by the shard's lock.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

namespace ragfs {

class GhostTable {
 public:
  // Remembers about the last `capacity` hashes. The table never shrinks, and forgets all hashes when it grows.
  void add(uint64_t hash, size_t capacity);
  // Removes the hash and returns true if it was present.
  bool take(uint64_t hash) noexcept;
  size_t memory_bytes() const noexcept { return slots_.capacity() * sizeof(uint16_t); }

 private:
  static constexpr size_t kWays = 16;
  static uint16_t fingerprint_of(uint64_t hash) noexcept { return static_cast<uint16_t>(hash | 1); }
  uint16_t* set_of(uint64_t hash) noexcept {
    return slots_.data() + (hash >> 16 & (slots_.size() / kWays - 1)) * kWays;
  }

  std::vector<uint16_t> slots_;  // sets of kWays, newest first, 0 = free
};

}  // namespace ragfs

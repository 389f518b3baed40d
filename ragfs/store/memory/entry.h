// Entry: one object in the memory tier. A cell (one SlabHeap allocation) holds this header, the value and the key.
//
// The hash of the key assigns an entry to one shard of the tier (memory_shard.h). While the entry is cached, it is in
// that shard's index (a hash table) and in one of its three eviction queues (s3_fifo.h):
// - The small queue holds new entries.
// - The main queue holds entries that are kept longer, for example because they were hit repeatedly.
// - The probation queue holds prefetched entries.
//
// An entry inherits a reference count from BytesOwner, so a hit returns a Bytes that pins it without a copy. The index,
// each Bytes and each operation in progress hold one reference. Dropping the last reference frees the cell.
//
// Cells are never unmapped and never change size class, so the reference count stays at a fixed address. A lock-free
// reader may therefore call try_add_ref() on a stale pointer and validate it afterwards (see entry_table.h). For the
// same reason no constructor runs: a zeroed cell is a valid free entry.
//
// Thread-safety: key, value and expiry are immutable once the entry is in the index. The shard's lock protects the
// queue links. Frequency and state are atomic.
#pragma once

#include <atomic>
#include <cstdint>
#include <cstring>
#include <string_view>

#include "ragfs/bytes.h"

namespace ragfs {

class SlabHeap;
class Entry;

// The fields that lookups do not read. They come first so that the rest of the header is adjacent to the value, which
// reduces the number of cache lines that a hit touches.
struct EntryLinks {
  Entry* prev;  // the next newer entry in the queue; unused in a free cell
  Entry* next;  // the next older entry in the queue; in a free cell, the slab's next free cell
  SlabHeap* heap;
};

class Entry final : public EntryLinks, public BytesOwner {
 public:
  static constexpr size_t kMaxKeyBytes = 255;
  static constexpr uint8_t kMaxFrequency = 3;
  // State bits.
  static constexpr uint8_t kIndexed = 1;     // in the index
  static constexpr uint8_t kInMain = 2;      // in the main queue instead of the small one
  static constexpr uint8_t kPreferred = 4;   // evicted later than other entries
  static constexpr uint8_t kDetached = 8;    // removed while readers held it; counts in SlabHeap::detached_bytes()
  static constexpr uint8_t kProbation = 16;  // in the queue of prefetched entries; see s3_fifo.h
  static constexpr uint8_t kReused = 32;     // was inserted soon after an eviction, or had hits in the main queue

  Entry() = delete;

  static constexpr size_t bytes_for(size_t key_bytes, size_t value_bytes);
  size_t bytes() const noexcept;

  // Initializes a free cell except for the value bytes, and returns it with one reference for the caller. `expires_ms`
  // is relative to the tier's start and below 2^40; 0 = never. `release` frees the cell when the last reference is
  // dropped.
  static Entry* initialize(void* cell, SlabHeap* heap, std::string_view key, uint64_t hash, size_t value_bytes,
                           uint64_t expires_ms, Release release) noexcept;

  uint64_t hash() const noexcept { return hash_; }
  std::string_view key() const noexcept { return {value() + value_size_, key_size_}; }
  const char* value() const noexcept { return reinterpret_cast<const char*>(this + 1); }
  char* value() noexcept { return reinterpret_cast<char*>(this + 1); }
  size_t value_size() const noexcept { return value_size_; }
  std::string_view value_view() const noexcept { return {value(), value_size_}; }
  uint64_t expires_ms() const noexcept { return uint64_t{expires_high_} << 32 | expires_low_; }
  bool has_key(std::string_view key_text) const noexcept { return key() == key_text; }
  bool is(std::string_view key_text, uint64_t hash) const noexcept { return hash_ == hash && has_key(key_text); }

  // The hit count, saturating at kMaxFrequency. Concurrent hits may count as one.
  uint8_t frequency() const noexcept { return frequency_.load(std::memory_order_relaxed); }
  void set_frequency(uint8_t frequency) noexcept { frequency_.store(frequency, std::memory_order_relaxed); }
  void count_hit() noexcept {
    const uint8_t seen = frequency();
    if (seen < kMaxFrequency) set_frequency(seen + 1);
  }
  // An acquire load: if kIndexed is set, the whole entry is visible.
  uint8_t state() const noexcept { return state_.load(std::memory_order_acquire); }
  bool has(uint8_t bit) const noexcept { return (state_.load(std::memory_order_relaxed) & bit) != 0; }
  void set_state(uint8_t state) noexcept { state_.store(state, std::memory_order_release); }

  // Prefetches the cache lines that a hit reads: the header and the start of the value (envelope, path and first
  // payload bytes). Prefetching more would displace useful lines.
  static void prefetch(const Entry* entry) noexcept {
    const char* const at = reinterpret_cast<const char*>(entry);
    // The reference count is at offset 40 and is written. The next three cache lines, from 40 + 64, are only read.
    __builtin_prefetch(at + 40, 1);
    for (size_t offset = 104; offset <= 104 + 2 * 64; offset += 64) __builtin_prefetch(at + offset, 0);
  }

 private:
  uint32_t value_size_;
  uint64_t hash_;
  uint32_t expires_low_;
  uint8_t expires_high_;
  uint8_t key_size_;
  std::atomic<uint8_t> frequency_;
  std::atomic<uint8_t> state_;
};

static_assert(sizeof(Entry) == 64, "this is the header overhead per object");

constexpr size_t Entry::bytes_for(size_t key_bytes, size_t value_bytes) {
  return sizeof(Entry) + key_bytes + value_bytes;
}
inline size_t Entry::bytes() const noexcept { return bytes_for(key_size_, value_size_); }

}  // namespace ragfs

// EntryTable: the hash table of one shard, with lock-free lookups.
//
// It uses linear hashing: the table grows by splitting one bucket at a time, in place, so it never moves or pauses. A
// bucket is one cache line of 8 slots, each holding an entry's address and a tag of 15 hash bits. When a bucket
// overflows, its last slot becomes a link to an overflow bucket. Writers hold the shard's lock; readers do not:
//
//   find_unlocked():                                 remove (under the lock):
//     1 w = slot                      (acquire)        a slot = 0                   (release)
//     2 entry(w)->try_add_ref()       (acquire)        b drop the index's reference (acq_rel)
//     3 check that slot == w          (acquire)
//
// If step 3 succeeds, the entry was in the index at that moment, and the reference keeps it alive and unchanged. If the
// entry's cell (its SlabHeap allocation) was freed and reused between steps 1 and 2, either step 3 fails, or the new
// entry occupies the same slot and is also valid. Step 2 may access a freed cell; entry.h explains why that is safe.
//
// During a split, a reader can miss an entry that moves between buckets. Only a lookup under the lock can therefore
// prove that a key is absent.
//
// Thread-safety: find_unlocked(), may_hold() and prefetch() from any thread; everything else under the shard's lock.
#pragma once

#include <atomic>
#include <bit>
#include <climits>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/error.h"
#include "ragfs/store/memory/entry.h"
#include "ragfs/store/memory/virtual_range.h"

namespace ragfs {

class EntryTable {
 public:
  // Reserves address space for `max_entries`. Further entries make the overflow chains longer.
  static Result<EntryTable> create(size_t max_entries);
  EntryTable(EntryTable&& other) noexcept;
  EntryTable& operator=(EntryTable&&) = delete;

  // Reads the bucket and prefetches the first entry whose tag matches.
  void prefetch(uint64_t hash) const noexcept {
    const Bucket& bucket = bucket_for(hash);
    const uint32_t found = slots_with(bucket, tag_of(hash));
    if (found != 0) Entry::prefetch(entry_of(bucket.slots[std::countr_zero(found)].load(std::memory_order_relaxed)));
  }
  // Returns the entry with a reference that the caller must drop. nullptr does not prove absence.
  Entry* find_unlocked(std::string_view key, uint64_t hash) const noexcept {
    return find_unlocked(hash, [key](const Entry& entry) { return entry.has_key(key); });
  }
  // The same, for the first entry with this hash that satisfies `matches`.
  template <typename Predicate>
  Entry* find_unlocked(uint64_t hash, const Predicate& matches) const noexcept;

  // True if a slot has this hash's tag. Reads no entry, which avoids cache lines that other cores have modified.
  // As with find_unlocked(), false does not prove absence.
  bool may_hold(uint64_t hash) const noexcept { return holds_tag(hash, kHopsUnlocked); }

  // --- under the shard's lock ---
  // Does not add a reference.
  Entry* find(std::string_view key, uint64_t hash) const noexcept;
  // Like may_hold(), but searches the whole chain.
  bool holds_tag(uint64_t hash) const noexcept { return holds_tag(hash, INT_MAX); }
  // True if this exact entry, not just its key, is in the index.
  bool contains(const Entry* entry) const noexcept;
  // The key must be absent. Returns false if no overflow bucket can be allocated.
  bool insert(Entry* entry);
  // `old_entry` must be in the index; `entry` has the same key and hash.
  void replace(const Entry* old_entry, Entry* entry) noexcept;
  // Returns false if the entry is not in the index.
  bool remove(const Entry* entry) noexcept;
  // Appends the entries of `bucket` to `out`. A split moves entries only to higher buckets, so a scan from 0 to
  // bucket_count() sees every entry that is present throughout the scan.
  void collect(size_t bucket, std::vector<Entry*>& out) const;

  size_t size() const noexcept { return size_; }
  size_t bucket_count() const noexcept { return buckets_in_use_.load(std::memory_order_relaxed); }
  // The memory currently committed for the table.
  size_t memory_bytes() const noexcept { return committed_ + overflow_committed_; }

 private:
  static constexpr size_t kSlots = 8;
  static constexpr size_t kEntriesPerBucket = 5;  // the average load that triggers a split
  // A slot is 0 (free), a link (overflow bucket index << 1 | 1), or an entry (kEntryBit, 15 hash bits, 48-bit address).
  static constexpr uint64_t kLinkBit = 1;
  static constexpr uint64_t kEntryBit = uint64_t{1} << 63;  // set in every slot that holds an entry
  // The maximum number of buckets that a lock-free lookup reads. A limit is needed, because a chain that is modified
  // concurrently could form a cycle. Nearly all keys are in the first two buckets of their chain.
  static constexpr int kHopsUnlocked = 2;
  static constexpr uint64_t kAddressMask = (uint64_t{1} << 48) - 1;

  struct alignas(64) Bucket {
    std::atomic<uint64_t> slots[kSlots];
  };

  EntryTable() = default;

  // Returns the top 16 bits of an entry's slot: kEntryBit and bits 32 to 46 of `hash`. The low bits select the bucket.
  static uint64_t tag_of(uint64_t hash) noexcept { return (hash >> 32) << 48 | kEntryBit; }
  static uint64_t word_for(const Entry* entry) noexcept {
    return tag_of(entry->hash()) | reinterpret_cast<uint64_t>(entry);
  }
  static Entry* entry_of(uint64_t word) noexcept {
    return reinterpret_cast<Entry*>(word & kAddressMask);  // NOLINT(performance-no-int-to-ptr): tagged pointer
  }
  static bool is_link(uint64_t word) noexcept { return (word & kLinkBit) != 0; }
  Bucket& link_of(uint64_t word) const noexcept { return overflow_[word >> 1]; }

  Bucket& bucket_for(uint64_t hash) const noexcept;
  // Returns a bit mask of the slots with this tag. Branch-free, because the matching slot is unpredictable.
  static uint32_t slots_with(const Bucket& bucket, uint64_t tag) noexcept;
  Bucket* next_of(const Bucket& bucket) const noexcept {
    const uint64_t last = bucket.slots[kSlots - 1].load(std::memory_order_acquire);
    return is_link(last) ? &link_of(last) : nullptr;
  }
  bool holds_tag(uint64_t hash, int max_hops) const noexcept;
  // Returns the slot that holds exactly `word`, or nullptr.
  std::atomic<uint64_t>* find_slot(uint64_t hash, uint64_t word) const noexcept;
  bool insert_into(Bucket& bucket, uint64_t word);
  uint32_t take_overflow_bucket();  // returns its index, or UINT32_MAX if none is left
  // Frees the first overflow bucket after `bucket` if it is empty.
  void shorten(Bucket& bucket) noexcept;
  void clear_chain(Bucket& first) noexcept;
  // Adds one bucket. Does nothing at bucket_limit_ or if memory cannot be committed.
  void grow();
  // Moves the entries whose hash has `bit` set from bucket `from` to the new bucket `to`.
  void split(size_t from, size_t to, uint64_t bit);

  Bucket* buckets_ = nullptr;
  std::atomic<size_t> buckets_in_use_{1};
  // Lock-free lookups do not read the fields below, except for the constant overflow_.
  Bucket* overflow_ = nullptr;
  size_t size_ = 0;
  size_t bucket_limit_ = 0;
  size_t committed_ = 0;
  size_t overflow_committed_ = 0;
  uint32_t overflow_used_ = 0;
  uint32_t overflow_limit_ = 0;
  std::vector<uint32_t> free_overflow_;
  VirtualRange range_;
  VirtualRange overflow_range_;
};

inline EntryTable::Bucket& EntryTable::bucket_for(uint64_t hash) const noexcept {
  // With n buckets and 2^k <= n, the buckets below n - 2^k have already been split on bit k.
  const size_t n = buckets_in_use_.load(std::memory_order_acquire);
  const size_t half = std::bit_floor(n);
  size_t index = hash & (2 * half - 1);
  if (index >= n) index -= half;
  return buckets_[index];
}

[[gnu::flatten]] inline uint32_t EntryTable::slots_with(const Bucket& bucket, uint64_t tag) noexcept {
  // Unrolled with a fold expression: GCC does not unroll a loop here, and a loop makes a hit about 10% slower.
  return [&]<size_t... i>(std::index_sequence<i...>) {
    const auto bit = [&](size_t slot) {
      const uint64_t word = bucket.slots[slot].load(std::memory_order_acquire);
      return static_cast<uint32_t>((word & ~kAddressMask) == tag) << slot;
    };
    return (bit(i) | ...);
  }(std::make_index_sequence<kSlots>());
}

inline bool EntryTable::holds_tag(uint64_t hash, int max_hops) const noexcept {
  const Bucket* bucket = &bucket_for(hash);
  for (int hops = 0; hops < max_hops && bucket != nullptr; ++hops) {
    if (slots_with(*bucket, tag_of(hash)) != 0) return true;
    bucket = next_of(*bucket);
  }
  return false;
}

template <typename Predicate>
Entry* EntryTable::find_unlocked(uint64_t hash, const Predicate& matches) const noexcept {
  const uint64_t tag = tag_of(hash);
  const Bucket* bucket = &bucket_for(hash);
  for (int hops = 0; hops < kHopsUnlocked && bucket != nullptr; ++hops) {
    for (uint32_t found = slots_with(*bucket, tag); found != 0; found &= found - 1) {
      const std::atomic<uint64_t>& slot = bucket->slots[std::countr_zero(found)];
      const uint64_t word = slot.load(std::memory_order_acquire);
      if ((word & ~kAddressMask) != tag) continue;  // the slot changed concurrently
      Entry* entry = entry_of(word);
      Entry::prefetch(entry);
      if (!entry->try_add_ref()) continue;
      if (slot.load(std::memory_order_acquire) == word && entry->hash() == hash && matches(*entry)) return entry;
      entry->drop_ref();
    }
    bucket = next_of(*bucket);
  }
  return nullptr;
}

}  // namespace ragfs

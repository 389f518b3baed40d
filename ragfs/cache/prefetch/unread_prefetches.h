// UnreadPrefetches: the set of prefetched entries that have not been read yet, for counting prefetch hits and waste.
//
// The set is a hash table with kWays slots per bucket. An entry is removed exactly once: by take(), by a newer entry
// that needs its slot, or by expiry. An `id` is a hash of the path and kind; a collision only causes a miscount.
// Bounds: kBuckets * kWays entries.
// Thread-safety: all methods may be called from any thread; lock-free.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

namespace ragfs {

class UnreadPrefetches {
 public:
  struct Note {
    static constexpr uint8_t kReasons = 8;

    uint8_t reason = 0;   // why the entry was prefetched; less than kReasons
    bool marked = false;  // reading the entry should trigger the next prefetch
  };

  UnreadPrefetches();

  // Records that the entry `id` has been prefetched. This can remove older records: one with the same `id`, or one
  // whose slot is needed. Returns the number of removed records, each of which is a wasted prefetch.
  size_t add(uint64_t id, Note note, int64_t now_ms) noexcept;
  // Removes the prefetched entry `id` from the set, and returns the Note that add() has stored with it. Returns nullopt
  // if the set does not have that ID.
  std::optional<Note> take(uint64_t id) noexcept {
    if (size_.load(std::memory_order_relaxed) == 0) return std::nullopt;
    return take_from(words_[bucket_of(id)], tag_of(id));
  }
  // Removes the entries added before `cutoff_ms` and returns their number.
  size_t remove_older_than(int64_t cutoff_ms) noexcept;
  size_t size() const noexcept { return size_.load(std::memory_order_relaxed); }

 private:
  static constexpr size_t kBuckets = 8'192;
  static constexpr size_t kWays = 4;
  // Each slot is a 32-bit word: 28 bits of the ID (the tag), then 3 bits for the reason, and 1 bit for `marked`. The
  // word 0 means a free slot, so add() ignores an ID whose tag is 0. The table is kept small (128 KiB), because every
  // cache hit reads one of its buckets unless the set is empty.
  static constexpr uint32_t kMarked = 1;
  static constexpr uint32_t kTagMask = ~uint32_t{2 * Note::kReasons - 1};
  using Words = std::array<std::atomic<uint32_t>, kWays>;
  using Times = std::array<std::atomic<int64_t>, kWays>;
  static size_t bucket_of(uint64_t id) noexcept { return id % kBuckets; }
  static uint32_t tag_of(uint64_t id) noexcept { return static_cast<uint32_t>(id >> 32) & kTagMask; }
  std::optional<Note> take_from(Words& words, uint32_t tag) noexcept;

  std::atomic<size_t> size_{0};
  std::unique_ptr<Words[]> words_;
  std::unique_ptr<Times[]> added_ms_;
};

}  // namespace ragfs

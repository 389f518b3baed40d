// PrefetchLedger: which objects were read ahead and not asked for yet.
//
// It tells a hit that reading ahead has made from any other, and finds out what was read ahead for nothing. An entry
// leaves it once: taken by the first reader, pushed out by a newer one of its bucket, or forgotten when it is old.
// Bound: kBuckets * kWays entries. Hashes stand for paths: a collision miscounts, nothing more.
// Thread-safety: all methods may be called from any thread; take() takes no lock.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

namespace ragfs {

class PrefetchLedger {
 public:
  // What stands beside an object.
  struct Note {
    static constexpr uint8_t kReasons = 8;

    uint8_t reason = 0;   // why it was read, below kReasons: its owner's numbers
    bool marked = false;  // its owner wants to know when it is asked for
  };

  PrefetchLedger();

  // Notes an object. How many others went unread for it: 0 or 1.
  size_t add(uint64_t id, Note note, int64_t now_ms) noexcept;
  // Its note, if `id` was there; it no longer is.
  std::optional<Note> take(uint64_t id) noexcept {
    if (size_.load(std::memory_order_relaxed) == 0) return std::nullopt;
    return take_from(words_[bucket_of(id)], tag_of(id));
  }
  // Forgets what was noted before `since_ms`: how many.
  size_t forget_before(int64_t since_ms) noexcept;
  size_t size() const noexcept { return size_.load(std::memory_order_relaxed); }

 private:
  static constexpr size_t kBuckets = 8'192;
  static constexpr size_t kWays = 4;
  // A word is {of the id : 28 | reason : 3 | marked : 1}; 0 = free. All of them are 128 KiB: every hit looks at some.
  static constexpr uint32_t kMarked = 1;
  static constexpr uint32_t kTagMask = ~uint32_t{2 * Note::kReasons - 1};
  using Words = std::array<std::atomic<uint32_t>, kWays>;
  using Times = std::array<std::atomic<int64_t>, kWays>;
  static size_t bucket_of(uint64_t id) noexcept { return id % kBuckets; }
  static uint32_t tag_of(uint64_t id) noexcept { return static_cast<uint32_t>(id >> 32) & kTagMask; }
  std::optional<Note> take_from(Words& words, uint32_t tag) noexcept;

  std::atomic<size_t> size_{0};
  std::unique_ptr<Words[]> words_;
  std::unique_ptr<Times[]> noted_ms_;
};

}  // namespace ragfs

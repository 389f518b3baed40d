#include "ragfs/cache/prefetch/unread_prefetches.h"

namespace ragfs {

UnreadPrefetches::UnreadPrefetches()
    : words_(std::make_unique<Words[]>(kBuckets)), added_ms_(std::make_unique<Times[]>(kBuckets)) {}

std::optional<UnreadPrefetches::Note> UnreadPrefetches::take_from(Words& words, uint32_t tag) noexcept {
  for (std::atomic<uint32_t>& word : words) {
    uint32_t current = word.load(std::memory_order_relaxed);
    if ((current & kTagMask) != tag || current == 0) continue;
    // If several readers try to remove this entry at once, only one succeeds, so the prefetch is counted only once.
    if (!word.compare_exchange_strong(current, 0, std::memory_order_relaxed)) return std::nullopt;
    size_.fetch_sub(1, std::memory_order_relaxed);
    // Decode the slot: bit 0 is Note::marked, and bits 1 to 3 are Note::reason, the heuristic that chose the entry.
    return Note{static_cast<uint8_t>((current & ~kTagMask) / 2), (current & kMarked) != 0};
  }
  return std::nullopt;
}

size_t UnreadPrefetches::add(uint64_t id, Note note, int64_t now_ms) noexcept {
  const uint32_t tag = tag_of(id);
  if (tag == 0) return 0;  // ignore this ID, because its slot would look like a free slot
  Words& words = words_[bucket_of(id)];
  Times& added_ms = added_ms_[bucket_of(id)];
  // If the set still has this ID, the same entry was prefetched before and never read. That prefetch was wasted.
  const size_t duplicates = take_from(words, tag) ? 1 : 0;
  // Use the first free slot, or else replace the oldest entry.
  size_t slot = 0;
  for (size_t i = 0; i < kWays; ++i) {
    const bool free = words[i].load(std::memory_order_relaxed) == 0;
    const bool older = added_ms[i].load(std::memory_order_relaxed) < added_ms[slot].load(std::memory_order_relaxed);
    if (free || older) slot = i;
    if (free) break;
  }
  added_ms[slot].store(now_ms, std::memory_order_relaxed);
  const uint32_t word = tag | uint32_t{2} * note.reason | (note.marked ? kMarked : 0);
  const uint32_t before = words[slot].exchange(word, std::memory_order_relaxed);
  if (before != 0) return duplicates + 1;
  size_.fetch_add(1, std::memory_order_relaxed);
  return duplicates;
}

size_t UnreadPrefetches::remove_older_than(int64_t cutoff_ms) noexcept {
  size_t removed = 0;
  for (size_t b = 0; b < kBuckets && size() > 0; ++b) {
    for (size_t i = 0; i < kWays; ++i) {
      uint32_t word = words_[b][i].load(std::memory_order_relaxed);
      if (word == 0 || added_ms_[b][i].load(std::memory_order_relaxed) >= cutoff_ms) continue;
      if (!words_[b][i].compare_exchange_strong(word, 0, std::memory_order_relaxed)) continue;
      size_.fetch_sub(1, std::memory_order_relaxed);
      ++removed;
    }
  }
  return removed;
}

}  // namespace ragfs

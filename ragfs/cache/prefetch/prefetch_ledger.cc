#include "ragfs/cache/prefetch/prefetch_ledger.h"

namespace ragfs {

PrefetchLedger::PrefetchLedger()
    : words_(std::make_unique<Words[]>(kBuckets)), noted_ms_(std::make_unique<Times[]>(kBuckets)) {}

std::optional<PrefetchLedger::Note> PrefetchLedger::take_from(Words& words, uint32_t tag) noexcept {
  for (std::atomic<uint32_t>& word : words) {
    uint32_t seen = word.load(std::memory_order_relaxed);
    if ((seen & kTagMask) != tag || seen == 0) continue;
    // Of two readers at once the first one counts.
    if (!word.compare_exchange_strong(seen, 0, std::memory_order_relaxed)) return std::nullopt;
    size_.fetch_sub(1, std::memory_order_relaxed);
    return Note{static_cast<uint8_t>((seen & ~kTagMask) / 2), (seen & kMarked) != 0};
  }
  return std::nullopt;
}

size_t PrefetchLedger::add(uint64_t id, Note note, int64_t now_ms) noexcept {
  const uint32_t tag = tag_of(id);
  if (tag == 0) return 0;  // looks like a free place
  Words& words = words_[bucket_of(id)];
  Times& noted_ms = noted_ms_[bucket_of(id)];
  // Read ahead once more before anyone asked: the first time was for nothing.
  const size_t again = take_from(words, tag) ? 1 : 0;
  size_t place = 0;
  for (size_t i = 0; i < kWays; ++i) {
    const bool free = words[i].load(std::memory_order_relaxed) == 0;
    const bool older = noted_ms[i].load(std::memory_order_relaxed) < noted_ms[place].load(std::memory_order_relaxed);
    if (free || older) place = i;
    if (free) break;
  }
  noted_ms[place].store(now_ms, std::memory_order_relaxed);
  const uint32_t word = tag | uint32_t{2} * note.reason | (note.marked ? kMarked : 0);
  const uint32_t before = words[place].exchange(word, std::memory_order_relaxed);
  if (before != 0) return again + 1;
  size_.fetch_add(1, std::memory_order_relaxed);
  return again;
}

size_t PrefetchLedger::forget_before(int64_t since_ms) noexcept {
  size_t forgotten = 0;
  for (size_t b = 0; b < kBuckets && size() > 0; ++b) {
    for (size_t i = 0; i < kWays; ++i) {
      uint32_t word = words_[b][i].load(std::memory_order_relaxed);
      if (word == 0 || noted_ms_[b][i].load(std::memory_order_relaxed) >= since_ms) continue;
      if (!words_[b][i].compare_exchange_strong(word, 0, std::memory_order_relaxed)) continue;
      size_.fetch_sub(1, std::memory_order_relaxed);
      ++forgotten;
    }
  }
  return forgotten;
}

}  // namespace ragfs

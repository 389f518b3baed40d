// FilledKeys: an approximate set of the files that reads have filled. With `write_admission: read_before`, the cache
// stores a written file only if it is in this set or has a preferred name.
//
// It is a fixed two-way table of fingerprints in which a new key replaces the older one. It can forget keys, and about
// 1 lookup in 16,000 is a false positive. Either error only changes whether a write is cached.
// Thread-safety: all methods may be called from any thread; lock-free.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

namespace ragfs {

class FilledKeys {
 public:
  // `hash` must have 64 well-mixed bits.
  void add(uint64_t hash) noexcept {
    Pair& pair = pairs_[hash % kPairs];
    const uint16_t fingerprint = fingerprint_of(hash);
    const uint16_t newest = pair[0].load(std::memory_order_relaxed);
    if (newest == fingerprint) return;
    pair[1].store(newest, std::memory_order_relaxed);
    pair[0].store(fingerprint, std::memory_order_relaxed);
  }
  bool may_contain(uint64_t hash) const noexcept {
    const Pair& pair = pairs_[hash % kPairs];
    const uint16_t fingerprint = fingerprint_of(hash);
    return pair[0].load(std::memory_order_relaxed) == fingerprint ||
           pair[1].load(std::memory_order_relaxed) == fingerprint;
  }

 private:
  static constexpr size_t kPairs = size_t{1} << 16;  // 256 KiB in all
  using Pair = std::array<std::atomic<uint16_t>, 2>;
  // The lowest bit is always set, because 0 marks an empty slot.
  static uint16_t fingerprint_of(uint64_t hash) noexcept { return static_cast<uint16_t>(hash >> 48 | 1); }

  std::array<Pair, kPairs> pairs_{};
};

}  // namespace ragfs

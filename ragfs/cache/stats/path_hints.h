// PathHints: a fixed-size table of small numbers by the hash of a path.
//
// The heuristics of reads, walks and prefetch keep their state in it, each under different keys.
// A key may replace another one at any time, and concurrent updates may be lost. Results must not depend on a hint.
// Thread-safety: all methods may be called from any thread; lock-free.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

namespace ragfs {

class PathHints {
 public:
  // `key` must be a well-mixed hash. Returns 0 for an unknown key.
  uint32_t get(uint64_t key) const noexcept {
    const uint64_t slot = load(index_for(key));
    return slot >> 32 == key >> 32 ? static_cast<uint32_t>(slot) : 0;
  }
  void set(uint64_t key, uint32_t value) noexcept {
    if (get(key) != value) slots_[index_for(key)].store(key >> 32 << 32 | value, std::memory_order_relaxed);
  }

 private:
  uint64_t load(size_t index) const noexcept { return slots_[index].load(std::memory_order_relaxed); }
  // A key has two adjacent slots. With one, two of only 200 keys would often keep replacing each other.
  size_t index_for(uint64_t key) const noexcept {
    const size_t first = key % kSlots;
    const size_t second = first ^ 1;
    if (load(first) >> 32 == key >> 32) return first;
    if (load(second) >> 32 == key >> 32) return second;
    return static_cast<uint32_t>(load(first)) != 0 && static_cast<uint32_t>(load(second)) == 0 ? second : first;
  }

  static constexpr size_t kSlots = size_t{1} << 15;    // 256 KiB
  std::array<std::atomic<uint64_t>, kSlots> slots_{};  // {high half of the key : 32 | value : 32}
};

}  // namespace ragfs

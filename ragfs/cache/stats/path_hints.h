// PathHints: a fixed-size table that maps the hash of a path to a small number, called a hint.
//
// The heuristics of reads, tree walks and prefetching share the table for their state, and each uses different keys. A
// hint can be lost at any time, because another key may take its slot, or a concurrent update may overwrite it. A hint
// may therefore affect only the speed of an operation, and never its result.
// Thread-safety: all methods may be called from any thread; lock-free.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

namespace ragfs {

class PathHints {
 public:
  // Returns the number that is stored for `key`, or 0 if there is none. `key` must be a well-mixed hash.
  uint32_t get(uint64_t key) const noexcept {
    const uint64_t slot = load(index_for(key));
    return slot >> 32 == key >> 32 ? static_cast<uint32_t>(slot) : 0;
  }
  void set(uint64_t key, uint32_t value) noexcept {
    if (get(key) != value) slots_[index_for(key)].store(key >> 32 << 32 | value, std::memory_order_relaxed);
  }

 private:
  uint64_t load(size_t index) const noexcept { return slots_[index].load(std::memory_order_relaxed); }
  // Returns the slot for `key`. Each key may use either of two adjacent slots. If each key had only one slot, then even
  // among 200 keys, two would often share a slot and keep replacing each other.
  size_t index_for(uint64_t key) const noexcept {
    const size_t first = key % kSlots;
    const size_t second = first ^ 1;
    if (load(first) >> 32 == key >> 32) return first;
    if (load(second) >> 32 == key >> 32) return second;
    return static_cast<uint32_t>(load(first)) != 0 && static_cast<uint32_t>(load(second)) == 0 ? second : first;
  }

  static constexpr size_t kSlots = size_t{1} << 15;    // 256 KiB
  std::array<std::atomic<uint64_t>, kSlots> slots_{};  // bits 63-32: the high half of the key; bits 31-0: the value
};

}  // namespace ragfs

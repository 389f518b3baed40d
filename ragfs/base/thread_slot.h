// thread_slot(): a small index that the calling thread owns exclusively until it exits.
//
// It indexes per-thread counters and hazard pointers. The owner can update them with a plain load and store instead of
// a locked instruction, which would cost about 5 ns on the cache hit path. There are kThreadSlots exclusive slots. When
// all are in use, further threads share the index kThreadSlots and must use atomic read-modify-write operations.
// A slot is released at thread exit, and its next owner sees all stores of the previous one. Because slots are reused,
// they do not identify threads.
// Thread safety: may be called from any thread.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>

namespace ragfs {

inline constexpr size_t kThreadSlots = 64;

namespace thread_slot_detail {
inline constexpr size_t kUnassigned = SIZE_MAX;
inline constinit thread_local size_t current_slot = kUnassigned;
size_t claim() noexcept;
}  // namespace thread_slot_detail

// Returns the caller's exclusive slot (0 to kThreadSlots - 1), or kThreadSlots for the shared slot.
inline size_t thread_slot() noexcept {
  const size_t slot = thread_slot_detail::current_slot;
  return slot != thread_slot_detail::kUnassigned ? slot : thread_slot_detail::claim();
}

// Adds `delta` to `cell` and returns the previous value. `cell` must belong to `slot`, the caller's thread_slot().
// Other threads may load `cell` at any time.
inline uint64_t add_in_slot(std::atomic<uint64_t>& cell, size_t slot, uint64_t delta) noexcept {
  if (slot == kThreadSlots) return cell.fetch_add(delta, std::memory_order_relaxed);
  const uint64_t previous = cell.load(std::memory_order_relaxed);
  cell.store(previous + delta, std::memory_order_relaxed);
  return previous;
}

}  // namespace ragfs

// CooldownTable: admits each key at most once per cooldown period. It limits the rate of prefetch triggers.
//
// The table has a fixed size. If two keys share a slot, one of them may be admitted before its cooldown has ended, so
// do not use the table for limits that must always hold. A collision never makes a cooldown longer.
// Thread-safety: all methods may be called from any thread; lock-free.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

namespace ragfs {

class CooldownTable {
 public:
  explicit CooldownTable(int64_t cooldown_ms) : cooldown_ms_(static_cast<uint32_t>(cooldown_ms)) {}

  // Returns true and starts a cooldown for `key`, unless its previous cooldown is still running. Only one of several
  // concurrent callers succeeds. `key` must be a well-mixed hash, because its low bits select the slot, and its high
  // half is stored there as a tag that identifies the key.
  bool try_admit(uint64_t key, int64_t now_ms) noexcept {
    std::atomic<uint64_t>& slot = slots_[key % kSlots];
    const auto tag = static_cast<uint32_t>(key >> 32) | 1;  // never 0, because 0 means an empty slot
    const auto now = static_cast<uint32_t>(now_ms);         // wraps after 49 days; the subtraction below is modular
    uint64_t current = slot.load(std::memory_order_relaxed);
    const bool same_key = static_cast<uint32_t>(current >> 32) == tag;
    if (same_key && now - static_cast<uint32_t>(current) < cooldown_ms_) return false;
    return slot.compare_exchange_strong(current, (uint64_t{tag} << 32) | now, std::memory_order_relaxed);
  }

 private:
  static constexpr size_t kSlots = 8192;
  const uint32_t cooldown_ms_;
  // In each slot, bits 63-32 are the key's tag, and bits 31-0 are the time of admission in ms.
  std::array<std::atomic<uint64_t>, kSlots> slots_{};
};

}  // namespace ragfs

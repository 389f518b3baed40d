// ChangeTracker: detects whether a key was put or erased while its value was being copied between tiers.
//
// Values move between memory and disk without a lock held, so a copy could overwrite a newer value or undo an erase.
// The copier therefore takes a ticket (a sequence number) first, and validates it under the destination's lock:
//   copy:    ticket = now(); read the value; lock { if (!changed_since(hash, ticket)) publish; }
//   change:  begin(hash); lock { replace or remove }; end(hash);
// If the copier gets the lock first, the change overwrites its copy. Otherwise the change is either still in progress
// or has ended with a sequence number above the ticket, and the copy is discarded. Keys share slots by hash, so false
// positives are possible.
//
// Thread-safety: lock-free; all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

#include "ragfs/base/check.h"

namespace ragfs {

class ChangeTracker {
 public:
  uint64_t now() const noexcept { return sequence_.load(); }
  void begin(uint64_t hash) noexcept { slot(hash).in_progress.fetch_add(1); }
  void end(uint64_t hash) noexcept { end(slot(hash)); }
  bool is_changing(uint64_t hash) const noexcept { return slots_[index(hash)].in_progress.load() != 0; }
  // Marks all keys as changing, which stops copies between tiers. A purge erases all keys with given prefixes.
  // It scans the tiers one after another (SecondTier::ScanGuard), and would otherwise miss a value that is in transit.
  void begin_all() noexcept { all_.in_progress.fetch_add(1); }
  void end_all() noexcept { end(all_); }
  bool changed_since(uint64_t hash, uint64_t ticket) const noexcept {
    const bool for_scan = (ticket & kForScan) != 0;
    ticket &= ~kForScan;
    return changed_since(slots_[index(hash)], ticket) || (!for_scan && changed_since(all_, ticket));
  }
  // Returns a ticket that ignores begin_all(), for the values that the purge has checked and writes back to disk.
  static uint64_t for_scan(uint64_t ticket) noexcept { return ticket | kForScan; }

 private:
  static constexpr size_t kSlots = size_t{1} << 14;
  static constexpr uint64_t kForScan = uint64_t{1} << 63;
  struct Slot {
    std::atomic<uint64_t> last_sequence{0};  // of the last completed change
    std::atomic<uint64_t> in_progress{0};
  };
  void end(Slot& changed) noexcept {
    RAGFS_DCHECK(changed.in_progress.load() > 0);
    const uint64_t sequence = sequence_.fetch_add(1) + 1;
    uint64_t seen = changed.last_sequence.load();
    while (seen < sequence && !changed.last_sequence.compare_exchange_weak(seen, sequence)) {
    }
    changed.in_progress.fetch_sub(1);
  }
  // The order of the loads matters: end() stores the sequence number before it decrements `in_progress`.
  static bool changed_since(const Slot& checked, uint64_t ticket) noexcept {
    return checked.in_progress.load() != 0 || checked.last_sequence.load() > ticket;
  }
  static size_t index(uint64_t hash) noexcept { return (hash ^ hash >> 32) & (kSlots - 1); }
  Slot& slot(uint64_t hash) noexcept { return slots_[index(hash)]; }

  std::array<Slot, kSlots> slots_;
  Slot all_;
  std::atomic<uint64_t> sequence_{1};
};

}  // namespace ragfs

// FingerprintSet: a compact set of 64-bit hashes, which only grows until it is cleared.
//
// It is a series of hash tables with linear probing. When a table is 80 % full, new elements go to the next table, so
// no element ever moves.
// Bounds: 5.2 million elements in 50 MiB. Only the tables in use occupy memory.
// Thread-safety: contains() and empty() take no lock, and may be called from any thread. The caller must serialize the
// calls of the other methods.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <span>

namespace ragfs {

class FingerprintSet {
 public:
  FingerprintSet() = default;
  ~FingerprintSet();
  FingerprintSet(const FingerprintSet&) = delete;
  FingerprintSet& operator=(const FingerprintSet&) = delete;

  bool empty() const { return tables_in_use_.load(std::memory_order_relaxed) == 0; }
  bool contains(uint64_t fingerprint) const;
  // Returns false if the set is full.
  bool insert(uint64_t fingerprint);
  // Removes all elements and releases their memory.
  void clear();

 private:
  using Table = std::span<std::atomic<uint64_t>>;  // 0 = an empty slot
  static constexpr std::array<size_t, 5> kTableSlots = {1 << 14, 1 << 18, 1 << 21, 1 << 21, 1 << 21};

  // Returns the slot that holds `fingerprint`, or else the empty slot in which it would be inserted. Such a slot always
  // exists, because a table is never filled completely.
  static std::atomic<uint64_t>& slot_for(Table table, uint64_t fingerprint);
  bool add_table();

  // The tables stay mapped after clear(), because concurrent readers may still be using them.
  std::array<Table, kTableSlots.size()> tables_;
  std::atomic<size_t> tables_in_use_{0};
  size_t room_ = 0;  // how many more elements the last table in use accepts
};

}  // namespace ragfs

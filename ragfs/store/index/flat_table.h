// FlatTable: an open-addressing hash table with linear probing and backward-shift deletion.
//
// It avoids the per-node overhead of std::unordered_map, which matters for millions of 40-byte index entries. `Entry`
// must be trivially destructible and have the members `uint64_t hash` and `bool used`. There is one entry per hash.
//
// Thread-safety: none; the owner provides a lock.
#pragma once

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include "ragfs/base/hash.h"

namespace ragfs {

template <typename Entry>
class FlatTable {
 public:
  Entry* find(uint64_t hash) {
    if (slots_.empty()) return nullptr;
    for (size_t at = home(hash); slots_[at].used; at = next(at)) {
      if (slots_[at].hash == hash) return &slots_[at];
    }
    return nullptr;
  }
  // Returns the entry for `hash` and whether it was created. A new entry has only `hash` and `used` set. The pointer is
  // valid until the next insert() or erase().
  std::pair<Entry*, bool> insert(uint64_t hash) {
    if (Entry* found = find(hash)) return {found, false};
    if ((count_ + 1) * 4 > slots_.size() * 3) grow();
    size_t at = home(hash);
    while (slots_[at].used) at = next(at);
    slots_[at] = Entry{};
    slots_[at].hash = hash;
    slots_[at].used = true;
    ++count_;
    return {&slots_[at], true};
  }
  void erase(Entry* entry) {
    size_t hole = static_cast<size_t>(entry - slots_.data());
    for (size_t at = next(hole); slots_[at].used; at = next(at)) {
      // Shift the entry into the hole unless that would place it before its home slot.
      if (((at - home(slots_[at].hash)) & mask()) >= ((at - hole) & mask())) {
        slots_[hole] = slots_[at];
        hole = at;
      }
    }
    slots_[hole] = Entry{};
    --count_;
  }
  size_t size() const { return count_; }
  size_t memory_bytes() const { return slots_.capacity() * sizeof(Entry); }

 private:
  size_t mask() const { return slots_.size() - 1; }
  size_t home(uint64_t hash) const { return mix64(hash) & mask(); }
  size_t next(size_t at) const { return (at + 1) & mask(); }
  void grow() {
    std::vector<Entry> old = std::exchange(slots_, std::vector<Entry>(slots_.empty() ? 16 : slots_.size() * 2));
    for (const Entry& entry : old) {
      if (!entry.used) continue;
      size_t at = home(entry.hash);
      while (slots_[at].used) at = next(at);
      slots_[at] = entry;
    }
  }

  std::vector<Entry> slots_;
  size_t count_ = 0;
};

}  // namespace ragfs

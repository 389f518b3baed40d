#include "ragfs/cache/coherence/fingerprint_set.h"

#include <sys/mman.h>

namespace ragfs {

FingerprintSet::~FingerprintSet() {
  for (const Table table : tables_) {
    if (!table.empty()) ::munmap(table.data(), table.size_bytes());
  }
}

std::atomic<uint64_t>& FingerprintSet::slot_for(Table table, uint64_t fingerprint) {
  for (uint64_t index = fingerprint;; ++index) {
    std::atomic<uint64_t>& slot = table[index & (table.size() - 1)];
    const uint64_t found = slot.load(std::memory_order_relaxed);
    if (found == 0 || found == fingerprint) return slot;
  }
}

bool FingerprintSet::contains(uint64_t fingerprint) const {
  if (fingerprint == 0) return false;
  for (size_t i = tables_in_use_; i > 0; --i) {
    if (slot_for(tables_[i - 1], fingerprint) == fingerprint) return true;
  }
  return false;
}

bool FingerprintSet::insert(uint64_t fingerprint) {
  if (room_ == 0 && !add_table()) return false;
  if (slot_for(tables_[tables_in_use_ - 1], fingerprint).exchange(fingerprint) == 0) --room_;
  return true;
}

bool FingerprintSet::add_table() {
  const size_t next = tables_in_use_;
  if (next == tables_.size()) return false;
  const size_t slots = kTableSlots[next];
  if (tables_[next].empty()) {
    void* const memory =
        ::mmap(nullptr, slots * sizeof(uint64_t), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) return false;
    tables_[next] = {static_cast<std::atomic<uint64_t>*>(memory), slots};
  }
  room_ = slots * 4 / 5;
  ++tables_in_use_;
  return true;
}

void FingerprintSet::clear() {
  room_ = 0;
  for (const Table table : std::span(tables_).first(tables_in_use_.exchange(0))) {
    if (::madvise(table.data(), table.size_bytes(), MADV_DONTNEED) == 0) continue;
    // madvise() fails if the pages are locked in memory, so clear the slots one by one.
    for (std::atomic<uint64_t>& slot : table) slot = 0;
  }
}

}  // namespace ragfs

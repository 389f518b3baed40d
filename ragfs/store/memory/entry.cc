#include "ragfs/store/memory/entry.h"

#include "ragfs/base/check.h"

namespace ragfs {

Entry* Entry::initialize(void* cell, SlabHeap* heap, std::string_view key, uint64_t hash, size_t value_bytes,
                         uint64_t expires_ms, Release release) noexcept {
  auto* entry = static_cast<Entry*>(cell);
  RAGFS_DCHECK(entry->refs() == 0 && key.size() <= kMaxKeyBytes);
  entry->heap = heap;
  entry->value_size_ = static_cast<uint32_t>(value_bytes);
  entry->hash_ = hash;
  entry->expires_low_ = static_cast<uint32_t>(expires_ms);
  entry->expires_high_ = static_cast<uint8_t>(expires_ms >> 32);
  entry->key_size_ = static_cast<uint8_t>(key.size());
  entry->set_frequency(0);
  entry->set_state(0);
  std::memcpy(entry->value() + value_bytes, key.data(), key.size());
  // Sets the reference count to 1. This must come last: afterwards, a reader with a stale pointer can pin the cell.
  entry->reinitialize(release);
  return entry;
}

}  // namespace ragfs

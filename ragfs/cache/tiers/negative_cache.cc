#include "ragfs/cache/tiers/negative_cache.h"

namespace ragfs {

std::optional<Stamp> NegativeCache::find(uint64_t id) {
  if (size() == 0) return std::nullopt;
  Shard& shard = shard_of(id);
  MutexLock lock(shard.mutex);
  const auto found = shard.entries.find(id);
  if (found == shard.entries.end()) return std::nullopt;
  if (clock_.monotonic_ns() < found->second.expires_at_ns) return found->second.stamp;
  shard.entries.erase(found);
  size_.fetch_sub(1, std::memory_order_relaxed);
  return std::nullopt;
}

void NegativeCache::insert(uint64_t id, Stamp stamp, int64_t ttl_ns) {
  const int64_t now_ns = clock_.monotonic_ns();
  Shard& shard = shard_of(id);
  MutexLock lock(shard.mutex);
  if (size() >= max_entries_) {
    // Evict this shard's expired entries. If there are none, skip the insert.
    const size_t dropped =
        std::erase_if(shard.entries, [&](const auto& at) { return at.second.expires_at_ns <= now_ns; });
    size_.fetch_sub(dropped, std::memory_order_relaxed);
    if (dropped == 0) return;
  }
  const bool added = shard.entries.insert_or_assign(id, Entry{stamp, now_ns + ttl_ns}).second;
  if (added) size_.fetch_add(1, std::memory_order_relaxed);
}

}  // namespace ragfs

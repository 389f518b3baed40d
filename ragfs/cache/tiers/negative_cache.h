// NegativeCache: remembers for a short time that a path does not exist.
//
// It is local to the process. It holds only not_found results, and only for the paths that the settings
// `negative_names` and `negative_only_prefixes` select (policy.h). An entry has the stamp of the backend read that
// found the path missing, and CacheReader validates that stamp like the stamp of any other entry. A hit does not extend
// the entry's TTL.
// Bounds: at most `max_entries`; a full cache accepts no new entries.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>
#include <unordered_map>

#include "ragfs/base/sync.h"
#include "ragfs/clock.h"
#include "ragfs/coordination/log_view.h"

namespace ragfs {

class NegativeCache {
 public:
  NegativeCache(const Clock& clock, size_t max_entries) : clock_(clock), max_entries_(max_entries) {}

  // Returns the stamp of the path's entry, or nullopt if there is no entry or it has expired. `id` is the path's
  // CachePath::absence_id(); the path itself is not stored.
  std::optional<Stamp> find(uint64_t id);
  void insert(uint64_t id, Stamp stamp, int64_t ttl_ns);
  size_t size() const { return size_.load(std::memory_order_relaxed); }

 private:
  struct Entry {
    Stamp stamp;
    int64_t expires_at_ns;
  };
  struct Shard {
    Mutex mutex;
    std::unordered_map<uint64_t, Entry> entries RAGFS_GUARDED_BY(mutex);
  };
  static constexpr size_t kShards = 16;
  Shard& shard_of(uint64_t id) { return shards_[id % kShards]; }

  const Clock& clock_;
  const size_t max_entries_;
  std::atomic<size_t> size_{0};
  std::array<Shard, kShards> shards_;
};

}  // namespace ragfs

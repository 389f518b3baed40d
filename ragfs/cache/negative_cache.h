// NegativeCache: remembers for a short time that a path does not exist.
//
// It is local to the process and holds only not_found results for the paths that `negative_names` and
// `negative_only_prefixes` select (policy.h). An entry carries the sequence number and epoch of its backend read, and
// CacheReader validates it like any other entry. A hit does not extend its TTL. Mutations also erase entries, because
// their records may be dropped before the entry expires.
// Bounds: at most `max_entries`; a full cache accepts no new entries.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>
#include <unordered_map>

#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/clock.h"

namespace ragfs {

// True if a mutation of this kind invalidates the negative entry of its path. Listings count because the mutation may
// have created the directory, possibly as an ancestor of its target.
inline bool invalidates_negative_entry(ObjectKind kind) {
  return kind == ObjectKind::file || (kind == ObjectKind::listing && rule_enabled(Rule::kNegativeAncestors));
}

class NegativeCache {
 public:
  struct Absence {
    uint64_t start = 0;  // sequence number at the start of the backend read
    uint64_t epoch = 0;  // epoch at the start of the backend read
  };

  NegativeCache(const Clock& clock, size_t max_entries) : clock_(clock), max_entries_(max_entries) {}

  // `id` is the hash of the path, with a secret seed per backend identity (coherence/path_trail.h). The path itself is
  // not stored. Returns nullopt if there is no entry or it has expired.
  std::optional<Absence> find(uint64_t id);
  void insert(uint64_t id, Absence absence, int64_t ttl_ms);
  void erase(uint64_t id);
  void clear();
  size_t size() const { return size_.load(std::memory_order_relaxed); }

 private:
  struct Entry {
    Absence absence;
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

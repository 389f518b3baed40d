// DiskIndex: the in-memory index of one disk. Maps a key hash to the location of its record.
//
// Keys and checksums are not stored here; the reader verifies them against the record. Each record has a generation, a
// number that increases across runs, and the highest generation of a hash wins.
//
// A record is inserted only after its bucket has been written or recovered, so a delete in the meantime finds nothing
// to remove. PendingTombstones remembers such a delete and rejects the later insert.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>
#include <utility>

#include "ragfs/base/sync.h"
#include "ragfs/store/index/flat_table.h"
#include "ragfs/store/index/pending_tombstones.h"

namespace ragfs {

struct DiskIndexEntry {
  uint64_t hash = 0;
  uint64_t generation = 0;
  int64_t expires_at_ms = 0;  // Unix time; 0 = never
  uint32_t bucket = 0;
  uint32_t offset = 0;
  uint32_t size = 0;        // of the whole record, in bytes
  uint8_t hits = 0;         // since the record was written; saturates at 255
  bool used = false;        // the FlatTable slot is occupied
  bool unreadable = false;  // see DiskIndex::mark_unreadable()
};
static_assert(sizeof(DiskIndexEntry) == 40, "this is the index overhead per object");

class DiskIndex {
 public:
  // Makes the run number the high bits of all new generations.
  void begin_run(uint64_t number) { generation_.store(number << 40); }
  // Returns a generation above all that were issued in this run or an earlier one.
  uint64_t next_generation() { return generation_.fetch_add(1) + 1; }
  // Passing this to remove() deletes every existing record of a hash.
  uint64_t latest_generation() const { return generation_.load(); }

  // Returns the entry if it is readable, and counts a hit.
  std::optional<DiskIndexEntry> find(uint64_t hash) { return lookup(hash, 1); }
  // Like find(), without counting a hit.
  std::optional<DiskIndexEntry> peek(uint64_t hash) { return lookup(hash, 0); }

  // Returns false if the key was deleted, a higher generation is present, or the index is disabled. An entry of the
  // same generation is replaced, because the record was rewritten to another bucket.
  bool insert(const DiskIndexEntry& entry) {
    return pending_tombstones_.insert_if_live(entry.hash, entry.generation, [&] { return upsert(entry, true); });
  }
  // Like insert(), but keeps an existing entry of the same generation. Recovery reads the newest buckets first, so that
  // entry points to the newer copy.
  bool insert_recovered(const DiskIndexEntry& entry) {
    return pending_tombstones_.insert_if_live(entry.hash, entry.generation, [&] { return upsert(entry, false); });
  }

  // If either field is set, the key may be on disk, and the caller must log a tombstone.
  struct Removed {
    bool was_indexed = false;
    bool in_flight = false;  // a write or recovery in progress may include this hash
  };
  // Deletes the hash up to and including `max_generation`, also from writes and recovery in progress.
  Removed remove(uint64_t hash, uint64_t max_generation) {
    const bool in_flight = pending_tombstones_.add(hash, max_generation);
    Shard& shard = shard_of(hash);
    const MutexLock lock(shard.mutex);
    DiskIndexEntry* entry = shard.table.find(hash);
    const bool was_indexed = entry != nullptr && entry->generation <= max_generation;
    if (was_indexed) shard.table.erase(entry);
    return {was_indexed, in_flight};
  }
  // Hides the entry from lookups, after a read found the record corrupt or its data file missing. It stays in the index
  // because its bucket still lists the record: remove() must find it so that a tombstone is logged.
  void mark_unreadable(uint64_t hash, uint32_t bucket) {
    Shard& shard = shard_of(hash);
    const MutexLock lock(shard.mutex);
    DiskIndexEntry* entry = shard.table.find(hash);
    if (entry != nullptr && entry->bucket == bucket) entry->unreadable = true;
  }
  // Removes the entry if it points to `bucket`, which has been deleted.
  bool drop(uint64_t hash, uint32_t bucket) {
    Shard& shard = shard_of(hash);
    const MutexLock lock(shard.mutex);
    DiskIndexEntry* entry = shard.table.find(hash);
    if (entry == nullptr || entry->bucket != bucket) return false;
    shard.table.erase(entry);
    return true;
  }

  // For a fenced disk: makes all lookups and inserts fail, in constant time. free_memory() can then run in the
  // background.
  void disable() { disabled_.store(true); }
  void free_memory() {
    for (Shard& shard : shards_) {
      FlatTable<DiskIndexEntry> old_table;  // freed outside the lock
      const MutexLock lock(shard.mutex);
      std::swap(old_table, shard.table);
    }
  }

  // Deletes are remembered only while a PendingTombstones::Window exists. Callers of insert() and insert_recovered()
  // create one before they decide which records are live, and keep it until the inserts are done.
  PendingTombstones& pending_tombstones() { return pending_tombstones_; }
  uint64_t size() const {
    return sum([](const FlatTable<DiskIndexEntry>& table) { return table.size(); });
  }
  uint64_t memory_bytes() const {
    return sum([](const FlatTable<DiskIndexEntry>& table) { return table.memory_bytes(); });
  }

 private:
  struct alignas(64) Shard {
    mutable Mutex mutex;
    FlatTable<DiskIndexEntry> table RAGFS_GUARDED_BY(mutex);
  };
  Shard& shard_of(uint64_t hash) { return shards_[hash % shards_.size()]; }

  std::optional<DiskIndexEntry> lookup(uint64_t hash, uint8_t hits) {
    if (disabled_.load(std::memory_order_relaxed)) return std::nullopt;
    Shard& shard = shard_of(hash);
    const MutexLock lock(shard.mutex);
    DiskIndexEntry* entry = shard.table.find(hash);
    if (entry == nullptr || entry->unreadable) return std::nullopt;
    if (entry->hits < UINT8_MAX) entry->hits = static_cast<uint8_t>(entry->hits + hits);
    return *entry;
  }
  bool upsert(const DiskIndexEntry& entry, bool replace_same_generation) {
    Shard& shard = shard_of(entry.hash);
    const MutexLock lock(shard.mutex);
    // Checked under the lock, so that nothing is inserted after free_memory() has emptied this shard.
    if (disabled_.load()) return false;
    const auto [slot, created] = shard.table.insert(entry.hash);
    if (!created && slot->generation > entry.generation) return false;
    if (!created && slot->generation == entry.generation && !replace_same_generation) return false;
    *slot = entry;
    slot->used = true;
    return true;
  }
  template <typename Measure>
  uint64_t sum(Measure measure) const {
    uint64_t all = 0;
    for (const Shard& shard : shards_) {
      const MutexLock lock(shard.mutex);
      all += measure(shard.table);
    }
    return all;
  }

  std::array<Shard, 64> shards_;
  PendingTombstones pending_tombstones_;
  std::atomic<uint64_t> generation_{0};
  std::atomic<bool> disabled_{false};
};

}  // namespace ragfs

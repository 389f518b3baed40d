// DiskCopies: which objects have a copy on one disk, of which generation, and where it lies.
//
// For: one probe between a key's hash and one aligned read. An object is known by hash, generation and size; its key
// and checksum lie in its record and are compared when that is read. Of two copies of a hash the one with the higher
// generation counts. A copy is found once it was adopted, unless its key was removed meanwhile (deaths.h).
// After hide() nothing is found or adopted any more, whatever the number of copies; sweep() then frees their memory.
// Not for: what was removed in earlier lives (tombstone_log.h). Thread-safety: all methods may be called from any
// thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>
#include <utility>

#include "ragfs/base/sync.h"
#include "ragfs/store/index/pending_tombstones.h"
#include "ragfs/store/index/flat_table.h"

namespace ragfs {

struct DiskCopy {
  uint64_t hash = 0;
  uint64_t generation = 0;
  int64_t expires_at_ms = 0;  // since 1970; 0 = never
  uint32_t bucket = 0;
  uint32_t offset = 0;
  uint32_t size = 0;  // of the record
  uint8_t hits = 0;   // since it was written, up to 255
  bool used = false;
  bool spoiled = false;  // it could not be read; known still, because its bucket lists it
};
static_assert(sizeof(DiskCopy) == 40, "the index memory of every object counts");

class DiskCopies {
 public:
  // The number of the disk's life: the high bits of every generation from now on.
  void begin_epoch(uint64_t number) { generation_.store(number << 40); }
  // For a copy that is to be made: above all of this life and of earlier ones.
  uint64_t next_generation() { return generation_.fetch_add(1) + 1; }
  // What remove() is given to reach every copy that there is.
  uint64_t latest_generation() const { return generation_.load(); }

  // What can be read. Counts a hit.
  std::optional<DiskCopy> find(uint64_t hash) { return look(hash, 1); }
  // Without counting.
  std::optional<DiskCopy> peek(uint64_t hash) { return look(hash, 0); }

  // The copy is found from now on. False when it is not wanted: its key was removed, a copy with a higher generation is
  // there, or hide() was called. A copy of the same generation is replaced: it was moved.
  bool adopt(const DiskCopy& copy) {
    return deaths_.admit(copy.hash, copy.generation, [&] { return insert(copy, true); });
  }
  // One that an earlier life left: of two copies of one generation the one that is there stays.
  bool adopt_recovered(const DiskCopy& copy) {
    return deaths_.admit(copy.hash, copy.generation, [&] { return insert(copy, false); });
  }

  struct Removed {
    bool was_there = false;
    bool on_its_way = false;  // somebody may be about to list it in a bucket
  };
  // No copy of the hash up to this generation is found any more, or adopted by those who are at work on one.
  Removed remove(uint64_t hash, uint64_t most_generation) {
    const bool on_its_way = deaths_.note(hash, most_generation);
    Shard& shard = shard_of(hash);
    const MutexLock lock(shard.mutex);
    DiskCopy* copy = shard.table.find(hash);
    const bool was_there = copy != nullptr && copy->generation <= most_generation;
    if (was_there) shard.table.erase(copy);
    return {was_there, on_its_way};
  }
  // The copy in this bucket is not found any more, but remove() meets it, until its bucket goes.
  void spoil(uint64_t hash, uint32_t bucket) {
    Shard& shard = shard_of(hash);
    const MutexLock lock(shard.mutex);
    DiskCopy* copy = shard.table.find(hash);
    if (copy != nullptr && copy->bucket == bucket) copy->spoiled = true;
  }
  // The bucket is gone: so is the copy in it, and no other one.
  bool drop(uint64_t hash, uint32_t bucket) {
    Shard& shard = shard_of(hash);
    const MutexLock lock(shard.mutex);
    DiskCopy* copy = shard.table.find(hash);
    if (copy == nullptr || copy->bucket != bucket) return false;
    shard.table.erase(copy);
    return true;
  }

  void hide() { hidden_.store(true); }
  void sweep() {
    for (Shard& shard : shards_) {
      FlatTable<DiskCopy> gone;  // freed outside the lock
      const MutexLock lock(shard.mutex);
      std::swap(gone, shard.table);
    }
  }

  // For those who are about to adopt copies.
  PendingTombstones& deaths() { return deaths_; }
  uint64_t size() const {
    return sum([](const FlatTable<DiskCopy>& table) { return table.size(); });
  }
  uint64_t memory_bytes() const {
    return sum([](const FlatTable<DiskCopy>& table) { return table.memory_bytes(); });
  }

 private:
  struct alignas(64) Shard {
    mutable Mutex mutex;
    FlatTable<DiskCopy> table RAGFS_GUARDED_BY(mutex);
  };
  Shard& shard_of(uint64_t hash) { return shards_[hash % shards_.size()]; }

  std::optional<DiskCopy> look(uint64_t hash, uint8_t hits) {
    if (hidden_.load(std::memory_order_relaxed)) return std::nullopt;
    Shard& shard = shard_of(hash);
    const MutexLock lock(shard.mutex);
    DiskCopy* copy = shard.table.find(hash);
    if (copy == nullptr || copy->spoiled) return std::nullopt;
    if (copy->hits < UINT8_MAX) copy->hits = static_cast<uint8_t>(copy->hits + hits);
    return *copy;
  }
  bool insert(const DiskCopy& copy, bool replace_same_generation) {
    Shard& shard = shard_of(copy.hash);
    const MutexLock lock(shard.mutex);
    // Under the lock: what comes after sweep() has been here sees it.
    if (hidden_.load()) return false;
    const auto [slot, fresh] = shard.table.insert(copy.hash);
    if (!fresh && slot->generation > copy.generation) return false;
    if (!fresh && slot->generation == copy.generation && !replace_same_generation) return false;
    *slot = copy;
    slot->used = true;
    return true;
  }
  template <typename Figure>
  uint64_t sum(Figure figure) const {
    uint64_t all = 0;
    for (const Shard& shard : shards_) {
      const MutexLock lock(shard.mutex);
      all += figure(shard.table);
    }
    return all;
  }

  std::array<Shard, 64> shards_;
  PendingTombstones deaths_;
  std::atomic<uint64_t> generation_{0};
  std::atomic<bool> hidden_{false};
};

}  // namespace ragfs

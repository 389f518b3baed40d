// MemoryShard: the index, eviction queues and lock for one hash partition of a MemoryTier.
//
// It does not allocate or free entries. The index holds one reference on each of its entries. Every returned Entry*
// carries a reference, which the caller drops outside the lock: a new one after a lookup, the index's after a removal.
//
// Lookups first search the index without the lock. That is safe during a concurrent removal, because an entry's memory
// is never unmapped and the reader checks the index again after taking its reference (entry_table.h). Such a lookup can
// miss an entry that is present, so find() repeats a miss under the lock.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "ragfs/store/memory/entry.h"
#include "ragfs/store/memory/entry_table.h"
#include "ragfs/store/memory/s3_fifo.h"
#include "ragfs/store/memory/spin_lock.h"

namespace ragfs {

// The blocks of large files have their own eviction queues. In shared ones, each block that a stream adds to the main
// queue would displace hundreds of small files.
enum class EvictionPool : uint8_t { general, blocks };
EvictionPool pool_of(std::string_view key, size_t entry_bytes) noexcept;

class alignas(64) MemoryShard {
 public:
  explicit MemoryShard(EntryTable table) : table_(std::move(table)), reported_bytes_(table_.memory_bytes()) {}

  // The result of link(). `replaced` is the key's previous entry, or nullptr.
  struct Linked {
    bool done = false;  // false if the index is out of memory
    Entry* replaced = nullptr;
    // Growth of the index and of the table of recently evicted keys (the ghosts of s3_fifo.h) that no earlier call has
    // reported. The caller counts it against the tier's capacity. Always 0 if an entry was replaced.
    int64_t index_bytes = 0;
  };

  Entry* find(std::string_view key, uint64_t hash) RAGFS_EXCLUDES(lock_) {
    if (Entry* entry = table_.find_unlocked(key, hash)) return entry;
    return find_locked(key, hash);
  }
  // A lock-free lookup that does not compare keys, so the entry may belong to another key with the same hash. nullptr
  // does not prove absence.
  Entry* find_by_hash(uint64_t hash) const noexcept {
    return table_.find_unlocked(hash, [](const Entry&) { return true; });
  }
  // True only if no entry has this hash. Unlike may_hold(), it takes the lock and is never wrong about absence.
  bool is_absent(uint64_t hash) RAGFS_EXCLUDES(lock_) {
    const SpinLockGuard guard(lock_);
    return !table_.holds_tag(hash);
  }
  // A lock-free hint that can be wrong in either direction.
  bool may_hold(uint64_t hash) const noexcept { return table_.may_hold(hash); }
  // Inserts or replaces. On success, the index takes over the caller's reference.
  Linked link(Entry* entry) RAGFS_EXCLUDES(lock_);
  // Removes and returns the key's entry, or returns nullptr.
  Entry* unlink(std::string_view key, uint64_t hash) RAGFS_EXCLUDES(lock_);
  // Removes this exact entry, and the caller receives the index's reference. Returns false if it is not in the index.
  bool unlink_exact(Entry* entry) RAGFS_EXCLUDES(lock_);
  // Replaces `from` with its copy `to`; the tier moves entries this way to empty a fragmented slab. On success, the
  // index takes over the caller's reference on `to`, and the caller receives the index's reference on `from`. Returns
  // false if `from` is no longer in the index.
  bool relocate(Entry* from, Entry* to) RAGFS_EXCLUDES(lock_);
  // Moves the entries that S3Fifo::evict() selects from the index to `out`, until they total `want_bytes` or fill
  // `out`, and returns their number. It stops early if S3Fifo's bounded scan finds no entry to evict.
  size_t evict(EvictionPool pool, uint64_t now_ms, uint64_t want_bytes, S3Fifo::Effort effort,
               const EvictionScope& scope, std::span<Entry*> out) RAGFS_EXCLUDES(lock_);
  // Iterates over the index: stores the next batch of entries in `out` and advances the cursor `bucket`, which is a
  // hash bucket number and starts at 0. A batch may be empty. Returns false when no entries are left.
  // `out` must be empty, because every entry in it receives a reference.
  bool collect(size_t& bucket, std::vector<Entry*>& out) RAGFS_EXCLUDES(lock_);
  void prefetch(uint64_t hash) const noexcept { table_.prefetch(hash); }

  // --- for callers that combine several steps under the lock ---
  SpinLock& lock() RAGFS_RETURN_CAPABILITY(lock_) { return lock_; }
  Linked link_locked(Entry* entry) RAGFS_REQUIRES(lock_);
  Entry* unlink_locked(std::string_view key, uint64_t hash) RAGFS_REQUIRES(lock_);

 private:
  Entry* find_locked(std::string_view key, uint64_t hash) RAGFS_EXCLUDES(lock_);

  S3Fifo& fifo_of(const Entry* entry) RAGFS_REQUIRES(lock_);

  EntryTable table_;  // modified under lock_, read without it
  SpinLock lock_;
  S3Fifo fifo_ RAGFS_GUARDED_BY(lock_);
  S3Fifo block_fifo_ RAGFS_GUARDED_BY(lock_);
  size_t reported_bytes_ RAGFS_GUARDED_BY(lock_);  // the total size as of the last Linked::index_bytes
};

}  // namespace ragfs

// S3Fifo: the eviction policy of one shard.
//
// This is S3-FIFO (Yang, Zhang, Qiu, Yue, Rashmi: "FIFO queues are all you need for cache eviction", SOSP 2023). New
// entries join a small queue that holds a tenth of the bytes. At its tail, an entry with at least two hits moves to the
// main queue. Any other entry is evicted and remembered as a ghost, and goes directly to the main queue if it is
// inserted again. The main queue reinserts an entry once per hit, up to 3 times. A hit only increments the entry's
// frequency, a one-byte counter. Entries join a queue at its head, and evict() scans from its tail.
//
// Extensions:
// - An entry is preferred if it was put with the hint to evict it late, as abstracts, overviews and listings are. It
//   moves from the small queue to the main queue even without hits, and gets the maximum frequency.
// - Entries pinned by readers move to the head of the main queue, because evicting them would free no memory.
// - One call scans a bounded number of entries.
// - An eviction can be restricted to one owner (EvictionScope). It skips the entries of other owners: they move to the
//   head of their queue, unchanged.
// - Prefetched entries start in a third queue, the probation queue, so that useless prefetches displace few other
//   entries. At its tail, an entry without a hit is evicted. An entry with a hit is inserted again as a new entry.
//
// Thread-safety: none; protected by the shard's lock.
#pragma once

#include <cstddef>
#include <cstdint>

#include "ragfs/store/memory/entry.h"
#include "ragfs/store/memory/ghost_table.h"
#include "ragfs/store/memory/owner_share.h"

namespace ragfs {

class S3Fifo {
 public:
  // Adds a new entry to the probation queue if it was prefetched, the main queue if it is a ghost, or the small queue.
  void insert(Entry* entry);
  // For defragmentation: `entry` is a copy of `old_entry` in another slab (slab_heap.h). It takes over the queue
  // position, frequency and state bits.
  void replace(Entry* old_entry, Entry* entry) noexcept;
  // For an overwrite: `entry` joins the head of the queue of `old_entry` and takes over its frequency.
  void renew(Entry* old_entry, Entry* entry) noexcept;
  void remove(Entry* entry) noexcept;
  // Removes and returns the next victim. Returns nullptr if a bounded scan finds none; the queues have then advanced,
  // so repeated calls succeed unless everything is pinned. With `force`, falls back to the least used unpinned entry
  // that was scanned. An entry that has expired at `now_ms` is evicted as soon as the scan reaches it.
  Entry* evict(uint64_t now_ms, bool force, const EvictionScope& scope = {});

  size_t size() const noexcept { return small_.count + main_.count + probation_.count; }
  uint64_t bytes() const noexcept { return small_.bytes + main_.bytes + probation_.bytes; }
  size_t ghost_memory_bytes() const noexcept { return ghosts_.memory_bytes(); }

 private:
  struct Queue {
    Entry* newest = nullptr;
    Entry* oldest = nullptr;
    size_t count = 0;
    uint64_t bytes = 0;
    void push(Entry* entry) noexcept;
    void remove(Entry* entry) noexcept;
  };
  Queue& queue_of(const Entry* entry) noexcept {
    if (entry->on_probation()) return probation_;
    return entry->in_main() ? main_ : small_;
  }
  void move_to_main(Entry* entry, uint8_t frequency) noexcept;
  // Selects the queue to scan: the small queue while it holds more than a tenth of the bytes, or else the main queue.
  // A restricted eviction switches to the other queue once it has spent half of the scan limit on skipping entries,
  // because its owner may have no entries in the first queue.
  bool use_small_queue(const EvictionScope& scope, int skipped_in_small, int skipped_in_main) const noexcept;
  // Removes and returns a victim from the probation queue, or returns nullptr. Scans that queue only if it holds more
  // than 1/32 of the bytes, if the other queues are empty, or on every 16th call. The last rule ensures that entries
  // also leave a short probation queue.
  Entry* evict_probation(uint64_t now_ms, const EvictionScope& scope);
  // These two remove the entry and return true, or move it to the head of the main queue.
  bool evict_from_small(Entry* entry, uint64_t now_ms);
  bool evict_from_main(Entry* entry, uint64_t now_ms);

  Queue small_;
  Queue main_;
  Queue probation_;
  uint32_t since_probation_ = 0;  // calls of evict() since the probation queue was last scanned
  GhostTable ghosts_;
};

}  // namespace ragfs

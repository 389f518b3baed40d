// S3Fifo: the eviction policy of one shard.
//
// This is S3-FIFO (Yang, Zhang, Qiu, Yue, Rashmi: "FIFO queues are all you need for cache eviction", SOSP 2023). New
// entries join a small queue that holds a tenth of the bytes. At its tail, an entry with at least two hits moves to the
// main queue. Any other entry is evicted and remembered as a ghost, and goes directly to the main queue if it is
// inserted again. The main queue reinserts an entry once per hit, up to 3 times. A hit only updates one byte of the
// entry.
//
// Extensions:
// - Preferred entries always move to the main queue, with the maximum frequency.
// - Entries pinned by readers are skipped, because evicting them would free no memory.
// - One call scans a bounded number of entries.
// - An eviction restricted to one owner moves other owners' entries to the head of their queue, unchanged.
// - Prefetched entries start in a probation queue, which is limited to 1/32 of the bytes once memory is full. At its
//   tail an entry is evicted, unless it has been requested; then it is treated as a new entry.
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
  // For relocation: `entry` takes over the queue position and frequency of `old_entry`.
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
  // True while the small queue exceeds its share. A restricted eviction switches queues after half a scan of skips.
  bool use_small_queue(const EvictionScope& scope, int skipped_in_small, int skipped_in_main) const noexcept;
  // Returns an unrequested probation entry if that queue is due. Requested entries leave probation.
  Entry* evict_probation(uint64_t now_ms, const EvictionScope& scope);
  // These two remove the entry and return true, or move it to the head of the main queue.
  bool evict_from_small(Entry* entry, uint64_t now_ms);
  bool evict_from_main(Entry* entry, uint64_t now_ms);

  Queue small_;
  Queue main_;
  Queue probation_;
  uint32_t since_probation_ = 0;  // evictions since the probation queue was last scanned
  GhostTable ghosts_;
};

}  // namespace ragfs

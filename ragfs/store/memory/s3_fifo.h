// S3Fifo: the eviction policy of one shard.
//
// This is S3-FIFO (Yang, Zhang, Qiu, Yue, Rashmi: "FIFO queues are all you need for cache eviction", SOSP 2023) with an
// admission test for the main queue. A hit only increments the entry's frequency, a one-byte counter. Entries join a
// queue at its head, and evict() scans from its tail.
//
// New entries join the small queue, which holds 1/16 to 1/8 of the bytes. While memory is free, it overflows into the
// main queue. The main queue is a CLOCK: a step at its tail evicts an entry whose frequency is 0, or else clears the
// frequency and moves the entry to the head.
//
// When memory is full, the entry at the tail of the small queue is the candidate. It gets one CLOCK step if it has two
// hits, one if it was evicted recently, and four if it is preferred (abstracts, overviews and listings). If a step
// evicts an entry, the candidate takes its place. Otherwise the candidate is evicted and remembered as a ghost.
//
// Limiting the steps has these effects (bench/RESULTS.md has the measurements):
// - A scan or an import gets no steps, so it does not age the main queue. One hit does not count as reuse, because a
//   read often follows a write or a stat.
// - In a loop that is larger than the memory, entries are hit again before the CLOCK returns to them. The main queue
//   keeps a fixed part of the loop. LRU and plain S3-FIFO evict each entry shortly before its next use.
// - A new working set returns as ghosts, and its steps evict the entries that are no longer hit.
//
// Extensions:
// - Entries pinned by readers move to the head of the main queue, because evicting them would free no memory.
// - One call scans a bounded number of entries.
// - An eviction can be restricted to one owner (EvictionScope). The entries of other owners move to the head of the
//   main queue, with their frequency unchanged.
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
  // The entries that an eviction may take. Each value includes the previous ones.
  enum class Effort : uint8_t {
    surplus,  // as much as the small queue holds above its minimum size
    main,     // the main queue may shrink
    any,      // the small queue may fall below its minimum size
  };

  // Adds a new entry to the probation queue if it was prefetched, or else to the small queue.
  void insert(Entry* entry);
  // For defragmentation: `entry` is a copy of `old_entry` in another slab (slab_heap.h). It takes over the queue
  // position, frequency and state bits.
  void replace(Entry* old_entry, Entry* entry) noexcept;
  // For an overwrite: `entry` joins the head of the queue of `old_entry` and takes over its frequency.
  void renew(Entry* old_entry, Entry* entry) noexcept;
  void remove(Entry* entry) noexcept;
  // Removes and returns the next victim. Returns nullptr if a bounded scan finds none; the queues have then advanced,
  // so repeated calls succeed unless everything is pinned. An entry that has expired at `now_ms` is evicted as soon as
  // the scan reaches it.
  Entry* evict(uint64_t now_ms, Effort effort, const EvictionScope& scope);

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
    if (entry->has(Entry::kProbation)) return probation_;
    return entry->has(Entry::kInMain) ? main_ : small_;
  }
  void move_to_main(Entry* entry) noexcept;
  // Removes and returns a victim from the probation queue, or returns nullptr. Scans that queue only if it holds more
  // than 1/32 of the bytes, if the other queues are empty, or on every 16th call. The last rule ensures that entries
  // also leave a short probation queue.
  Entry* evict_probation(uint64_t now_ms, const EvictionScope& scope);
  // Calls admit_or_evict() for the tail of the small queue. If that entry is pinned or has another owner, moves it to
  // the main queue instead and returns nullptr.
  Entry* step_small(uint64_t now_ms, const EvictionScope& scope);
  // Runs the admission test. Removes and returns either `candidate` or the entry that it replaces in the main queue.
  Entry* admit_or_evict(Entry* candidate, uint64_t now_ms, const EvictionScope& scope);
  // One CLOCK step. Removes and returns the tail of the main queue, or moves it to the head and returns nullptr.
  Entry* step_main(uint64_t now_ms, const EvictionScope& scope);

  Queue small_;
  Queue main_;
  Queue probation_;
  uint32_t since_probation_ = 0;  // calls of evict() since the probation queue was last scanned
  GhostTable ghosts_;
};

}  // namespace ragfs

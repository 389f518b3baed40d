// MemoryTierStats and MemoryTierCounters: the statistics of a memory tier.
//
// The counters are exact. They are striped so that threads do not contend for a cache line on a hit.
//
// Thread-safety: add() and sum() may be called from any thread.
#pragma once

#include <cstdint>

#include "ragfs/base/striped_counters.h"

namespace ragfs {

struct MemoryTierStats {
  uint64_t hits = 0;
  uint64_t misses = 0;   // includes `expired`
  uint64_t expired = 0;  // misses that found an expired object
  uint64_t inserts = 0;  // puts of absent keys
  uint64_t updates = 0;  // puts of existing keys
  uint64_t erases = 0;   // erases of existing keys
  uint64_t evictions = 0;
  uint64_t share_evictions = 0;  // evictions of an owner's own objects because it exceeded its share
  uint64_t rejected_too_large = 0;
  uint64_t rejected_full = 0;  // puts that failed because readers had pinned too much memory
  uint64_t relocations = 0;    // entries moved to free a slab
  uint64_t objects = 0;
  uint64_t capacity_bytes = 0;
  uint64_t resident_bytes = 0;  // all memory; exceeds the capacity only by index growth
  uint64_t index_bytes = 0;     // the part of resident_bytes in hash tables and ghost tables
  uint64_t detached_bytes = 0;  // the part in removed or replaced objects that readers still hold
};

class MemoryTierCounters {
 public:
  enum Kind : uint8_t {
    kHits,
    kMisses,
    kExpired,
    kInserts,
    kUpdates,
    kErases,
    kEvictions,
    kShareEvictions,
    kRejectedTooLarge,
    kRejectedFull,
    kRelocations,
    kKinds
  };

  void add(Kind kind, uint64_t by = 1) noexcept { counters_.add(kind, by); }
  uint64_t sum(Kind kind) const noexcept { return counters_.read(kind); }

 private:
  StripedCounters<kKinds> counters_;
};

}  // namespace ragfs

// PrefetchConfig: the prefetch settings of one CacheCore, for PrefetchExecutor and Prefetcher.
//
// A trigger is an access that starts a prefetch task, such as a listing; prefetcher.h lists the kinds. The read rate
// counts the cache hits and misses of all mounts.
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <cstddef>
#include <cstdint>

#include "ragfs/error.h"

namespace ragfs {

struct PrefetchConfig {
  bool enabled = false;
  bool defaults_only = false;   // prefetch only `.abstract.md` files and siblings, and only from remote backends
  uint32_t concurrency = 2;     // number of prefetch threads
  size_t max_queued = 256;      // maximum queued tasks; low priorities are dropped first
  size_t max_objects = 16;      // maximum backend reads per task; 4 to 256
  int64_t cooldown_ms = 2'000;  // a repeated trigger of a path is ignored for this long; 1 to 10,000
  uint64_t bytes_per_second = uint64_t{32} << 20;  // limit for reads from the backends
  uint64_t busy_reads_per_second = 20'000;         // prefetching pauses above this read rate; 0 = never
  int64_t idle_ms = 5'000;                         // a thread ends after this long without a task

  // Errors: config, naming the field, its value and the allowed range.
  Result<void> validate() const;
};

}  // namespace ragfs

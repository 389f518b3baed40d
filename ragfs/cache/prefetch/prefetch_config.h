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
  // If true, prefetch only from remote backends, and only `.abstract.md` files and the neighbors of files that are
  // being read.
  bool defaults_only = false;
  uint32_t concurrency = 2;  // number of prefetch threads
  size_t max_queued = 256;   // maximum queued tasks; low priorities are dropped first
  size_t max_objects = 16;   // maximum backend reads per task; 4 to 256
  // After an access to a path has started a prefetch, the same kind of access to that path starts no further prefetch
  // for this long. The range is 1 to 10,000.
  int64_t cooldown_ms = 2'000;
  uint64_t bytes_per_second = uint64_t{32} << 20;  // limit for reads from the backends
  uint64_t busy_reads_per_second = 20'000;         // prefetching pauses above this read rate; 0 = never
  int64_t idle_ms = 5'000;                         // a thread ends after this long without a task

  // Checks the ranges of the settings. Errors: config, with a message that names the field, its value and the allowed
  // range.
  Result<void> validate() const;
};

}  // namespace ragfs

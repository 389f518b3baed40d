// CacheCoreConfig: the settings of a CacheCore, which apply to all mounts that share it.
//
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <cstdint>
#include <string>

#include "ragfs/cache/coherence/cache_writer.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/cache/coherence/single_flight.h"
#include "ragfs/cache/prefetch/prefetch_config.h"
#include "ragfs/cache/tiers/guarded_provider.h"

namespace ragfs {

struct CacheCoreConfig {
  std::string name_space = "openviking";
  FailureMode failure_mode = FailureMode::bypass;
  int64_t default_ttl_ms = 0;  // lifetime of entries; 0 = unlimited
  // How long a mutation without a deadline may wait before its backend call, for example for its locks.
  int64_t mutation_lock_timeout_ms = 30'000;
  // The maximum number of concurrent backend reads that do not use single-flight. Further such reads wait.
  size_t max_direct_reads = 256;
  size_t batch_width = 8;  // the usual number of backend reads that one batch runs at once
  size_t max_negative_entries = 65'536;
  InvalidationConfig invalidation;
  InflightLimits inflight;
  GuardConfig guard;
  PrefetchConfig prefetch;
  bool hot_keys = true;        // track the most frequently read entries
  bool warm_on_start = false;  // at the start, prefetch the entries that the previous run read most often

  // Errors: config, naming the field, its value and the allowed range.
  Result<void> validate() const;
  // Returns the deadline for the waits of a mutation before its backend call, such as the wait for its locks. This is
  // the call's own deadline `of_call`, or `mutation_lock_timeout_ms` from now if the call has no deadline.
  Deadline mutation_deadline(Deadline of_call) const {
    return of_call.is_never() ? Deadline::in_ms(mutation_lock_timeout_ms) : of_call;
  }
};

}  // namespace ragfs

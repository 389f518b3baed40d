// CoherenceConfig: the settings that all cached mounts of one namespace share.
//
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <cstdint>
#include <string>

#include "ragfs/cache/coherence/single_flight.h"
#include "ragfs/cache/guarded_provider.h"
#include "ragfs/cache/prefetch/prefetch_config.h"

namespace ragfs {

// What a mutation returns if the cache cannot be updated. Reads stay coherent in both modes.
enum class FailureMode : uint8_t {
  bypass,  // success
  strict,  // cache_not_updated; while the circuit breaker is open, unavailable without changing the backend
};
enum class VerifyDram : uint8_t { off, sample, always };

struct CoherenceConfig {
  std::string name_space = "openviking";
  FailureMode failure_mode = FailureMode::bypass;
  int64_t default_ttl_ms = 0;                   // lifetime of entries; 0 = unlimited
  bool verify_inherited = true;                 // serve a file of an earlier run if the backend confirms its version
  VerifyDram verify_dram = VerifyDram::sample;  // verify checksums of in-memory hits; sample = 1 in 1,024
  int64_t mutation_lock_timeout_ms = 30'000;    // for calls without a deadline
  size_t max_direct_reads = 256;                // concurrent backend reads outside single-flight; further ones wait
  size_t batch_width = 8;                       // concurrent backend reads of one batch
  size_t max_negative_entries = 65'536;
  size_t max_pending = 65'536;  // deletes that wait for a retry; further ones are dropped
  int64_t retry_first_ms = 50;  // delay before a failed delete is retried; doubles, with jitter
  int64_t retry_max_ms = 5'000;
  int64_t sweep_interval_ms = 30'000;  // between sweeps for stale entries; 0 = only after `sweep_records`
  size_t sweep_records = 4'096;        // removed directories that trigger a sweep
  InflightLimits inflight;
  GuardConfig guard;
  PrefetchConfig prefetch;
  bool hot_keys = true;        // track the most frequently read entries
  bool warm_on_start = false;  // prefetch the hot keys of the previous run

  // Errors: config, naming the field, its value and the allowed range.
  Result<void> validate() const;
  // The limit for a mutation's waits before its backend call.
  Deadline mutation_deadline(Deadline of_call) const {
    return of_call.is_never() ? Deadline::in_ms(mutation_lock_timeout_ms) : of_call;
  }
};

}  // namespace ragfs

// GuardConfig: the limits that GuardedProvider applies to a provider.
//
// Thread-safety: a value type.
#pragma once

#include <cstdint>

#include "ragfs/error.h"

namespace ragfs {

// The calls that a caller may abandon before their timeout while the provider is slow; see WaitPolicy.
enum class Abandon : uint8_t {
  nothing,
  gets,  // strict mode: a mutation needs the outcome of its calls, and a late answer must not open the breaker
  all,
};

struct GuardConfig {
  int64_t operation_timeout_ms = 50;  // per call, including the wait for a slot
  uint32_t concurrency = 16;          // maximum concurrent calls to a remote provider, including abandoned ones
  Abandon abandon = Abandon::nothing;
  uint32_t failures_to_open = 5;  // within window_ms
  int64_t window_ms = 1'000;
  int64_t first_pause_ms = 100;  // before the first probe
  int64_t max_pause_ms = 5'000;
  bool probes_with_puts = false;

  // For Mooncake and openYuanrong, where one breaker covers all nodes.
  static GuardConfig for_engine(int64_t timeout_ms);

  // Errors: config, naming the field, its value and the allowed range.
  Result<void> validate() const;
};

}  // namespace ragfs

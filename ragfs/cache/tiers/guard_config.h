// GuardConfig: the limits that GuardedProvider applies to a provider.
//
// Thread-safety: a value type.
#pragma once

#include <cstdint>

#include "ragfs/error.h"

namespace ragfs {

// Which calls a caller may abandon, that is, stop waiting for before their timeout, while the provider is slow. See
// WaitPolicy.
enum class Abandon : uint8_t {
  nothing,
  // For strict mode. A mutation there needs the outcome of its puts and erases, so only gets are abandoned. A late
  // answer does not count as a failure for the breaker.
  gets,
  all,
};

struct GuardConfig {
  int64_t operation_timeout_ms = 50;  // per call, including the wait for a slot
  uint32_t concurrency = 16;          // maximum concurrent calls to a remote provider, including abandoned ones
  Abandon abandon = Abandon::nothing;
  uint32_t failures_to_open = 5;  // the number of failures within `window_ms` that opens a circuit breaker
  int64_t window_ms = 1'000;
  int64_t first_pause_ms = 100;  // the pause between the opening of a breaker and its first probe
  int64_t max_pause_ms = 5'000;
  bool probes_with_puts = false;

  // Returns the settings for the engines Mooncake and openYuanrong, where one breaker covers all nodes.
  static GuardConfig for_engine(int64_t timeout_ms);

  // Errors: config, naming the field, its value and the allowed range.
  Result<void> validate() const;
};

}  // namespace ragfs

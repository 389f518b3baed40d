// GuardConfig: the limits that GuardedProvider applies to a provider.
//
// Thread-safety: a value type.
#pragma once

#include <cstdint>

#include "ragfs/error.h"

namespace ragfs {

// Says for which calls to a slow provider the caller may stop waiting before the timeout. Such a call is *abandoned*,
// and continues in the background. WaitPolicy decides whether the provider is slow.
enum class Abandon : uint8_t {
  nothing,
  // Callers stop waiting early only for gets. This is for the cache's strict mode, in which a mutation must know
  // whether its puts and erases have succeeded. A late answer does not count as a failure for the circuit breaker.
  gets,
  all,
};

struct GuardConfig {
  // The timeout of each call to the provider. It includes any wait that the limit `concurrency` causes.
  int64_t operation_timeout_ms = 50;
  // The maximum number of concurrent calls to a remote provider, including those whose callers have stopped waiting.
  uint32_t concurrency = 16;
  Abandon abandon = Abandon::nothing;
  uint32_t failures_to_open = 5;  // the number of failures within `window_ms` that opens a circuit breaker
  int64_t window_ms = 1'000;
  int64_t first_pause_ms = 100;  // the pause between the opening of a circuit breaker and its first test call
  int64_t max_pause_ms = 5'000;
  bool probes_with_puts = false;

  // Returns the settings for the engines Mooncake and openYuanrong, where one circuit breaker covers all cache servers.
  static GuardConfig for_engine(int64_t timeout_ms);

  // Checks the ranges of the settings. Errors: config, with a message that names the field, its value and the allowed
  // range.
  Result<void> validate() const;
};

}  // namespace ragfs

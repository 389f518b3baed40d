// eventually(): waits for a condition that sends no notification. It also works in the virtual time of a
// DeterministicScheduler.
// Thread-safety: a free function without state.
#pragma once

#include <functional>

#include "ragfs/base/sleep.h"

namespace ragfs {

// Polls until `condition` holds. Returns false after a minute, which only a failing test reaches.
[[nodiscard]] inline bool eventually(const std::function<bool()>& condition) {
  const Deadline deadline = Deadline::in_ms(60'000);
  while (!condition()) {
    if (deadline.expired()) return false;
    sleep_until(Deadline::in_ms(5));
  }
  return true;
}

}  // namespace ragfs

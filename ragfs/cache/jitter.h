// Jitter for retry delays, so that processes that lost the same provider do not retry in lockstep.
//
// Thread-safety: may be called from any thread.
#pragma once

#include <cstdint>
#include <random>

#include "ragfs/base/deterministic_scheduler.h"

namespace ragfs {

// Returns 75 % to 125 % of `ms`, in nanoseconds. Deterministic tests get exactly 100 %.
inline int64_t jittered_ns(int64_t ms) {
#if defined(RAGFS_TEST_HOOKS)
  if (DeterministicScheduler::current() != nullptr) return ms * 1'000'000;
#endif
  thread_local std::minstd_rand random(std::random_device{}());
  return std::uniform_int_distribution<int64_t>(ms * 750'000, ms * 1'250'000)(random);
}

}  // namespace ragfs

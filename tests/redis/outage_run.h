// OutageRun: the randomized property of the cache over a real engine, while something is done to that engine.
//
// Threads read and mutate through the cache; no answer may be one that the backend did not hold while the call ran, and
// the cache answers again within seconds. Not for: engines that are made up (stress settings have faults of their own).
// Thread-safety: one run at a time in a process.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "tools/stress/runner.h"

namespace ragfs::redis_test {

// What is done takes its time in another process; how long readers meet it is the test's measure.
void let_run(int64_t ms);

// How often something is done: `few` times, or `many` under --full.
int repeated(int few, int many);

// Runs `restart`, waits until the cache has begun a new epoch and serves hits again, then lets the workload run
// briefly.
void expect_new_epoch(const stress::Stack& stack, const std::function<void()>& restart);

struct OutageRun {
  std::shared_ptr<CacheProvider> provider;
  bool near_tier = false;
  std::function<void(stress::Stack&)> harm;
  bool recovers = true;  // the hit rate is to be half of what it was before
  int64_t operation_timeout_ms = 50;
  int64_t default_ttl_ms = 0;

  // The epochs that began meanwhile. Fails the test that runs.
  uint64_t run() const;
};

}  // namespace ragfs::redis_test

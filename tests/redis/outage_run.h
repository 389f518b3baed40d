// OutageRun: runs the randomized consistency workload against a real cache server while the test injects a fault.
//
// Threads read and write through the cache. Every read must return a value that the backend held at some time during
// the call, and the hit rate must recover after the fault.
// Thread-safety: one run at a time per process.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "ragfs/cache/tiers/guarded_provider.h"
#include "tools/stress/runner.h"

namespace ragfs::redis_test {

// Waits for at least `ms`, and until the workload of the current run has made progress.
void run_workload_for(int64_t ms);

// Returns a repetition count: `many` under ./test --full, otherwise `few`.
int repeated(int few, int many);

// Runs `restart`, waits until the provider stores entries and the cache serves hits again, then lets the workload run
// briefly.
void expect_recovery(stress::Stack& stack, const std::function<void()>& restart);

// The timeout and the circuit breaker that the product gives the engine `name`.
GuardConfig default_guard(const char* name);

struct OutageRun {
  std::shared_ptr<CacheProvider> provider;
  bool near_tier = false;
  std::function<void(stress::Stack&)> inject_fault;
  bool recovers = true;  // require the hit rate to return to at least half of its initial value
  GuardConfig guard = {};
  int64_t default_ttl_ms = 0;

  // Reports violations as failures of the current test.
  void run() const;
};

}  // namespace ragfs::redis_test

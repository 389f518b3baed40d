#include "ragfs/cache/prefetch/prefetch_yield.h"

#include <gtest/gtest.h>

namespace ragfs {
namespace {

constexpr size_t kReason = 3;

// Returns how many of `triggers` are allowed to prefetch.
uint32_t count_allowed(PrefetchYield& yield, uint32_t triggers) {
  uint32_t sum = 0;
  for (uint32_t i = 0; i < triggers; ++i) sum += yield.should_prefetch(kReason) ? 1 : 0;
  return sum;
}

TEST(PrefetchYieldTest, NeedsEnoughSamplesToSuspend) {
  PrefetchYield yield;
  for (uint32_t i = 0; i + 1 < PrefetchYield::kMinSamples; ++i) yield.record_prefetch(kReason);
  EXPECT_EQ(count_allowed(yield, 100), 100U);
}

TEST(PrefetchYieldTest, SuspendsAnUnusedReasonExceptForTrials) {
  PrefetchYield yield;
  for (uint32_t i = 0; i < PrefetchYield::kMinSamples; ++i) yield.record_prefetch(kReason);
  EXPECT_EQ(count_allowed(yield, 10 * PrefetchYield::kTrialEvery), 10U);
  EXPECT_TRUE(yield.should_prefetch(kReason + 1)) << "reasons are independent";
}

TEST(PrefetchYieldTest, KeepsAReasonWithModerateYield) {
  PrefetchYield yield;
  for (uint32_t i = 0; i < 10 * PrefetchYield::kWindow; ++i) {
    yield.record_prefetch(kReason);
    if (i % (PrefetchYield::kMinUsedOneIn / 2) == 0) yield.record_use(kReason);
  }
  EXPECT_EQ(count_allowed(yield, 100), 100U);
}

TEST(PrefetchYieldTest, AdaptsToWorkloadChanges) {
  PrefetchYield yield;
  const auto run_workload = [&](bool used) {
    for (uint32_t i = 0; i < 8 * PrefetchYield::kWindow; ++i) {
      yield.record_prefetch(kReason);
      if (used) yield.record_use(kReason);
    }
  };
  run_workload(true);
  run_workload(false);
  EXPECT_EQ(count_allowed(yield, PrefetchYield::kTrialEvery), 1U);
  run_workload(true);
  EXPECT_EQ(count_allowed(yield, 100), 100U);
}

}  // namespace
}  // namespace ragfs

#include "ragfs/cache/prefetch/prefetch_yield.h"

#include <gtest/gtest.h>

namespace ragfs {
namespace {

constexpr size_t kReason = 3;

// How many of so many occasions are taken.
uint32_t taken(PrefetchYield& yield, uint32_t of) {
  uint32_t sum = 0;
  for (uint32_t i = 0; i < of; ++i) sum += yield.is_worth(kReason) ? 1 : 0;
  return sum;
}

TEST(PrefetchYieldTest, AFewUnreadObjectsTellNothing) {
  PrefetchYield yield;
  for (uint32_t i = 0; i + 1 < PrefetchYield::kEnough; ++i) yield.note_read(kReason);
  EXPECT_EQ(taken(yield, 100), 100U);
}

TEST(PrefetchYieldTest, AReasonWhoseObjectsGoUnreadIsGivenUpButForTrials) {
  PrefetchYield yield;
  for (uint32_t i = 0; i < PrefetchYield::kEnough; ++i) yield.note_read(kReason);
  EXPECT_EQ(taken(yield, 10 * PrefetchYield::kTrialEvery), 10U);
  EXPECT_TRUE(yield.is_worth(kReason + 1)) << "each reason for itself";
}

TEST(PrefetchYieldTest, OneInAFewIsEnough) {
  PrefetchYield yield;
  for (uint32_t i = 0; i < 10 * PrefetchYield::kWindow; ++i) {
    yield.note_read(kReason);
    if (i % (PrefetchYield::kMinPart / 2) == 0) yield.note_used(kReason);
  }
  EXPECT_EQ(taken(yield, 100), 100U);
}

TEST(PrefetchYieldTest, ItFollowsWhatReadersDoNow) {
  PrefetchYield yield;
  const auto go_on = [&](bool used) {
    for (uint32_t i = 0; i < 8 * PrefetchYield::kWindow; ++i) {
      yield.note_read(kReason);
      if (used) yield.note_used(kReason);
    }
  };
  go_on(true);
  go_on(false);
  EXPECT_EQ(taken(yield, PrefetchYield::kTrialEvery), 1U);
  go_on(true);
  EXPECT_EQ(taken(yield, 100), 100U);
}

}  // namespace
}  // namespace ragfs

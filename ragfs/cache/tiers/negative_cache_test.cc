#include "ragfs/cache/tiers/negative_cache.h"

#include <gtest/gtest.h>

namespace ragfs {
namespace {

TEST(NegativeCache, EntryExpiresAfterItsTtl) {
  ManualClock clock;
  NegativeCache cache(clock, 10);
  EXPECT_FALSE(cache.find(1));
  cache.insert(1, {.epoch = 9, .position = 7}, 100 * kNsPerMs);
  clock.advance_ms(99);
  ASSERT_TRUE(cache.find(1));
  EXPECT_EQ(cache.find(1)->position, 7U);
  EXPECT_EQ(cache.find(1)->epoch, 9U);
  EXPECT_FALSE(cache.find(2));
  clock.advance_ms(1);
  EXPECT_FALSE(cache.find(1));
  EXPECT_EQ(cache.size(), 0U);
}

TEST(NegativeCache, IgnoresWallClockSteps) {
  ManualClock clock;
  NegativeCache cache(clock, 10);
  cache.insert(1, {}, 100 * kNsPerMs);
  clock.step_wall_ns(-3'600'000'000'000);
  EXPECT_TRUE(cache.find(1));
  clock.advance_ms(100);
  clock.step_wall_ns(-3'600'000'000'000);
  EXPECT_FALSE(cache.find(1));
}

TEST(NegativeCache, RejectsInsertsWhenFullUntilEntriesExpire) {
  ManualClock clock;
  NegativeCache cache(clock, 2);
  constexpr uint64_t kSameShard = 16;
  cache.insert(kSameShard, {}, 100 * kNsPerMs);
  cache.insert(2 * kSameShard, {}, 100 * kNsPerMs);
  cache.insert(3 * kSameShard, {}, 100 * kNsPerMs);
  EXPECT_FALSE(cache.find(3 * kSameShard));
  EXPECT_EQ(cache.size(), 2U);
  clock.advance_ms(100);
  cache.insert(3 * kSameShard, {}, 100 * kNsPerMs);
  EXPECT_TRUE(cache.find(3 * kSameShard));
  EXPECT_EQ(cache.size(), 1U);
}

}  // namespace
}  // namespace ragfs

// Objects that were stored before anyone asked for them: what they may push out, and how they become like others.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <vector>

#include "tests/support/memory_tier_fixture.h"

namespace ragfs {
namespace {

constexpr MemoryTier::PutOptions kAhead{.preferred = true, .ahead = true};
const std::string kValue(1000, 'v');

bool is_there(MemoryTier& tier, const std::string& key) { return tier.contains(key, hash64(key)); }
size_t count_there(MemoryTier& tier, const char* name, int from, int to) {
  size_t there = 0;
  for (int i = from; i < to; ++i) there += is_there(tier, fmt::format("{}{}", name, i)) ? 1 : 0;
  return there;
}
// Fills the memory with objects that were used, and answers how many stayed.
size_t fill_with_used(MemoryTier& tier) {
  for (int i = 0; i < 10'000; ++i) {
    (void)put(tier, fmt::format("used{}", i), kValue);
    for (int hit = 0; hit < 3; ++hit) (void)get(tier, fmt::format("used{}", i));
  }
  return count_there(tier, "used", 0, 10'000);
}

TEST(Probation, HoweverMuchIsReadAheadTheOthersKeepTheirRoom) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  const size_t before = fill_with_used(*tier);
  for (int i = 0; i < 50'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kAhead));
  EXPECT_GE(count_there(*tier, "used", 0, 10'000), before * 9 / 10);
  EXPECT_EQ(count_there(*tier, "ahead", 49'950, 50'000), 50U) << "the newest of them stay for a while";
}

TEST(Probation, FreeMemoryIsTheirs) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  for (int i = 0; i < 2'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kAhead));
  EXPECT_EQ(count_there(*tier, "ahead", 0, 2'000), 2'000U);
  for (int i = 0; i < 3'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("asked{}", i), kValue));
  EXPECT_GE(count_there(*tier, "asked", 0, 3'000), 2'900U) << "and given back first when it is wanted";
}

TEST(Probation, OnceAskedForTheyStayAsOthersDo) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  (void)fill_with_used(*tier);
  for (int i = 0; i < 100; ++i) {
    ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kAhead));
    if (i < 50) {
      ASSERT_TRUE(get(*tier, fmt::format("ahead{}", i)));
    }
  }
  for (int i = 100; i < 20'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kAhead));
  EXPECT_EQ(count_there(*tier, "ahead", 0, 50), 50U);
  EXPECT_EQ(count_there(*tier, "ahead", 50, 100), 0U);
}

TEST(Probation, LookingForWhatIsThereIsNoUse) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  (void)fill_with_used(*tier);
  const uint64_t hits = tier->stats().hits;
  for (int i = 0; i < 100; ++i) {
    const std::string key = fmt::format("ahead{}", i);
    ASSERT_TRUE(put(*tier, key, kValue, kAhead));
    for (int look = 0; look < 3; ++look) ASSERT_TRUE(tier->peek(key, hash64(key)));
  }
  EXPECT_EQ(tier->stats().hits, hits);
  for (int i = 100; i < 20'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kAhead));
  EXPECT_EQ(count_there(*tier, "ahead", 0, 100), 0U);
  EXPECT_FALSE(tier->peek("none", hash64("none")));
}

TEST(Probation, WhatNobodyAsksForLeavesThoughNothingMoreIsReadAhead) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  for (int i = 0; i < 200; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kAhead));
  for (int i = 0; i < 20'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("asked{}", i), kValue));
  EXPECT_EQ(count_there(*tier, "ahead", 0, 200), 0U);
}

// A reader's object does not go on probation because somebody reads it ahead once more, and a write ends probation.
TEST(Probation, ANewValueKeepsWhatTheObjectHadEarned) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  (void)fill_with_used(*tier);
  const auto store = [&](const char* name, MemoryTier::PutOptions options) {
    for (int i = 0; i < 50; ++i) ASSERT_TRUE(put(*tier, fmt::format("{}{}", name, i), kValue, options));
  };
  store("read", {.preferred = true});
  store("read", kAhead);
  store("written", kAhead);
  store("written", {.preferred = true});
  for (int i = 0; i < 20'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kAhead));
  EXPECT_EQ(count_there(*tier, "read", 0, 50), 50U);
  EXPECT_EQ(count_there(*tier, "written", 0, 50), 50U);
}

TEST(Probation, WhereNothingElseIsTheyMakeRoomForEachOther) {
  auto tier = make_tier({.capacity_bytes = 1 << 20});
  std::vector<Bytes> held;
  for (int i = 0; i < 10'000; ++i) {
    ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kAhead));
    if (i < 100) held.push_back(*get(*tier, fmt::format("ahead{}", i)));  // pinned ones are passed over
  }
  EXPECT_GT(tier->stats().evictions, 8'000U);
  EXPECT_LE(tier->stats().resident_bytes, uint64_t{1} << 20);
}

}  // namespace
}  // namespace ragfs

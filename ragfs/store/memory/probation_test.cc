// MemoryTier: prefetched objects on probation displace few others, and become normal objects when requested.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <vector>

#include "tests/support/memory_tier_fixture.h"

namespace ragfs {
namespace {

constexpr MemoryTier::PutOptions kProbation{.preferred = true, .prefetched = true};
const std::string kValue(1000, 'v');

bool is_cached(MemoryTier& tier, const std::string& key) { return tier.contains(key, hash64(key)); }
size_t count_cached(MemoryTier& tier, const char* name, int from, int to) {
  size_t present = 0;
  for (int i = from; i < to; ++i) present += is_cached(tier, fmt::format("{}{}", name, i)) ? 1 : 0;
  return present;
}
// Fills the tier with objects that have hits. Returns how many of them remain cached.
size_t fill_with_used(MemoryTier& tier) {
  for (int i = 0; i < 10'000; ++i) {
    (void)put(tier, fmt::format("used{}", i), kValue);
    for (int hit = 0; hit < 3; ++hit) (void)get(tier, fmt::format("used{}", i));
  }
  return count_cached(tier, "used", 0, 10'000);
}

TEST(Probation, PrefetchingDisplacesFewOtherObjects_TSANFULL) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  const size_t before = fill_with_used(*tier);
  for (int i = 0; i < 50'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kProbation));
  EXPECT_GE(count_cached(*tier, "used", 0, 10'000), before * 9 / 10);
  EXPECT_EQ(count_cached(*tier, "ahead", 49'950, 50'000), 50U) << "the newest prefetched objects are cached";
}

TEST(Probation, PrefetchedObjectsMayUseFreeMemory) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  for (int i = 0; i < 2'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kProbation));
  EXPECT_EQ(count_cached(*tier, "ahead", 0, 2'000), 2'000U);
  for (int i = 0; i < 3'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("asked{}", i), kValue));
  EXPECT_GE(count_cached(*tier, "asked", 0, 3'000), 2'900U) << "prefetched objects are evicted first";
}

TEST(Probation, RequestedObjectsLeaveProbation) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  ASSERT_GT(fill_with_used(*tier), 0U);
  for (int i = 0; i < 100; ++i) {
    ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kProbation));
    if (i < 50) {
      ASSERT_TRUE(get(*tier, fmt::format("ahead{}", i)));
    }
  }
  for (int i = 100; i < 20'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kProbation));
  EXPECT_EQ(count_cached(*tier, "ahead", 0, 50), 50U);
  EXPECT_EQ(count_cached(*tier, "ahead", 50, 100), 0U);
}

TEST(Probation, ReusedObjectsSurviveAScan) {
  auto tier = make_tier({.capacity_bytes = 2 << 20});
  for (int i = 0; i < 200; ++i) {
    ASSERT_TRUE(put(*tier, fmt::format("hot{}", i), kValue, i < 100 ? MemoryTier::PutOptions() : kProbation));
  }
  for (int round = 0; round < 3; ++round) {
    for (int i = 0; i < 200; ++i) ASSERT_TRUE(get(*tier, fmt::format("hot{}", i)));
  }
  for (int i = 0; i < 10'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("scan{}", i), kValue));
  EXPECT_EQ(count_cached(*tier, "hot", 0, 200), 200U);
}

TEST(Probation, PeekDoesNotEndProbation) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  ASSERT_GT(fill_with_used(*tier), 0U);
  const uint64_t hits = tier->stats().hits;
  for (int i = 0; i < 100; ++i) {
    const std::string key = fmt::format("ahead{}", i);
    ASSERT_TRUE(put(*tier, key, kValue, kProbation));
    for (int look = 0; look < 3; ++look) ASSERT_TRUE(tier->peek(key, hash64(key)));
  }
  EXPECT_EQ(tier->stats().hits, hits);
  for (int i = 100; i < 20'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kProbation));
  EXPECT_EQ(count_cached(*tier, "ahead", 0, 100), 0U);
  EXPECT_FALSE(tier->peek("none", hash64("none")));
}

TEST(Probation, UnrequestedObjectsAreEvictedAfterPrefetchingStops) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  for (int i = 0; i < 200; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kProbation));
  for (int i = 0; i < 20'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("asked{}", i), kValue));
  EXPECT_EQ(count_cached(*tier, "ahead", 0, 200), 0U);
}

// Prefetching a requested object does not put it on probation, and a normal put ends probation.
TEST(Probation, OverwriteNeverDemotesAnObject) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  ASSERT_GT(fill_with_used(*tier), 0U);
  const auto store = [&](const char* name, MemoryTier::PutOptions options) {
    for (int i = 0; i < 50; ++i) ASSERT_TRUE(put(*tier, fmt::format("{}{}", name, i), kValue, options));
  };
  store("read", {.preferred = true});
  store("read", kProbation);
  store("written", kProbation);
  store("written", {.preferred = true});
  for (int i = 0; i < 20'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kProbation));
  EXPECT_EQ(count_cached(*tier, "read", 0, 50), 50U);
  EXPECT_EQ(count_cached(*tier, "written", 0, 50), 50U);
}

TEST(Probation, PrefetchedObjectsEvictEachOther) {
  auto tier = make_tier({.capacity_bytes = 1 << 20});
  std::vector<Bytes> held;
  for (int i = 0; i < 10'000; ++i) {
    ASSERT_TRUE(put(*tier, fmt::format("ahead{}", i), kValue, kProbation));
    if (i < 100) held.push_back(*get(*tier, fmt::format("ahead{}", i)));  // eviction must skip pinned objects
  }
  EXPECT_GT(tier->stats().evictions, 8'000U);
  EXPECT_LE(tier->stats().resident_bytes, uint64_t{1} << 20);
}

}  // namespace
}  // namespace ragfs

// MemoryTier: hit ratios of the eviction policy for loops, imports and a changing working set.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include "tests/support/memory_tier_fixture.h"

namespace ragfs {
namespace {

// The parameter is the owner's share in percent. Below 100, all evictions are restricted to that owner.
class Eviction : public ::testing::TestWithParam<uint32_t> {
 protected:
  static constexpr uint64_t kCapacityBytes = 32 << 20;

  // Reads objects whose values total `size` times the capacity, and puts the missing ones. Each access is followed by
  // `extra_hits` hits. Returns the hit ratio without those.
  double pass(std::string_view name, double size, int extra_hits = 0) {
    int objects = 0;
    int hits = 0;
    for (size_t bytes = 0; static_cast<double>(bytes) < size * kCapacityBytes; ++objects) {
      const std::string key = fmt::format("{}{}", name, objects);
      const std::string value(8'000 + hash64(key) % 8'000, 'v');
      bytes += value.size();
      if (get(*tier_, key)) {
        ++hits;
      } else {
        EXPECT_TRUE(put(*tier_, key, value));
      }
      for (int i = 0; i < extra_hits; ++i) EXPECT_TRUE(get(*tier_, key));
    }
    return static_cast<double>(hits) / objects;
  }

  std::unique_ptr<MemoryTier> tier_ = make_tier({.capacity_bytes = kCapacityBytes,
                                                 .shards = 4,
                                                 .owner_of = [](std::string_view) { return uint64_t{1}; },
                                                 .owner_share_percent = GetParam()});
};

TEST_P(Eviction, LoopLargerThanMemoryHitsFromTheSecondPass) {
  pass("loop", 1.2);
  for (int i = 2; i <= 8; ++i) EXPECT_GE(pass("loop", 1.2), 0.6) << "pass " << i;
}

TEST_P(Eviction, NewWorkingSetReplacesTheOldOne) {
  for (int i = 0; i < 5; ++i) pass("old", 0.8);
  for (int i = 0; i < 4; ++i) pass("new", 0.5);
  EXPECT_GE(pass("new", 0.5), 0.95);
  for (int i = 0; i < 3; ++i) pass("loop", 1.2);
  EXPECT_GE(pass("loop", 1.2), 0.55);
}

TEST_P(Eviction, ImportThatReadsEachObjectOnceKeepsTheWorkingSet) {
  for (int i = 0; i < 3; ++i) pass("hot", 0.6);
  pass("import", 4, /*extra_hits=*/1);
  EXPECT_GE(pass("hot", 0.6), 0.98);
}

INSTANTIATE_TEST_SUITE_P(Share_TSANFULL, Eviction, ::testing::Values(100, 50));

}  // namespace
}  // namespace ragfs

// MemoryTier: resident memory stays within the capacity for any pattern of puts, pins and erases.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <random>

#include "tests/support/memory_tier_fixture.h"

namespace ragfs {
namespace {

#if defined(RAGFS_SANITIZED)
constexpr bool kRssIsAccurate = false;
#else
constexpr bool kRssIsAccurate = true;
#endif

// The resident memory of this process, excluding file-backed pages.
size_t resident_bytes() {
  std::ifstream statm("/proc/self/statm");
  size_t size = 0;
  size_t resident = 0;
  size_t shared = 0;
  statm >> size >> resident >> shared;
  return (resident - shared) * static_cast<size_t>(::sysconf(_SC_PAGESIZE));
}

TEST(MemoryTier, ResidentMemoryStaysInBudgetWithChangingSizesAndPins_INTEGRATION_TSANFULL) {
  constexpr size_t kCapacity = kRssIsAccurate ? 64 << 20 : 16 << 20;
  const size_t before = resident_bytes();
  auto tier = make_tier({.capacity_bytes = kCapacity});
  std::mt19937_64 random(1);
  std::vector<Bytes> held(300);
  size_t worst = 0;
  // Each phase uses another size, so memory must move between size classes. Readers pin some objects of every size.
  for (const size_t bytes : {100UL, 3000UL, 400UL, 200'000UL, 1200UL, 60'000UL, 64UL}) {
    const size_t puts = (kRssIsAccurate ? 3 : 2) * kCapacity / (bytes + 150);
    for (size_t i = 0; i < puts; ++i) {
      const std::string key = fmt::format("{}-{}", bytes, i);
      ASSERT_TRUE(put(*tier, key, std::string(bytes / 2 + random() % bytes, 'v')));
      if (i % 16 == 0) held[random() % held.size()] = get(*tier, key).value_or(Bytes());
      if (i % 4096 == 0) worst = std::max(worst, resident_bytes());
    }
    worst = std::max(worst, resident_bytes());
    const MemoryTierStats stats = tier->stats();
    // Sanitizer runs use a small tier, in which pinned slabs matter more. The guarantee is capacity plus 10 %.
    EXPECT_LE(stats.resident_bytes, kRssIsAccurate ? kCapacity : kCapacity + kCapacity / 10) << bytes;
    EXPECT_GE(stats.resident_bytes, kCapacity * 8 / 10) << bytes;
  }
  if (kRssIsAccurate) {
    EXPECT_LE(worst - before, kCapacity + kCapacity / 10);
  }
  tier->clear();
  held.clear();
  EXPECT_EQ(tier->stats().detached_bytes, 0U);
  EXPECT_EQ(tier->stats().objects, 0U);
  tier->clear();
  EXPECT_LE(tier->stats().resident_bytes, tier->stats().index_bytes);
}

// A long run with the size distribution of an agent's file tree: mostly small files and a few large ones.
TEST(MemoryTier, MillionsOfPutsOfMixedSizesStayInTheBudget_INTEGRATION) {
  if (!kRssIsAccurate) return;  // under sanitizers, the previous test checks the tier's own accounting
  constexpr size_t kCapacity = 256 << 20;
  const size_t puts = std::getenv("RAGFS_TEST_FULL") != nullptr ? 10'000'000 : 1'000'000;
  const std::string text(256 << 10, 'v');
  std::mt19937_64 random(2);
  std::lognormal_distribution<double> sizes(6.5, 1.4);  // median 665 bytes, one in a hundred above 17 KiB
  const size_t before = resident_bytes();
  auto tier = make_tier({.capacity_bytes = kCapacity});
  std::vector<Bytes> held(1'000);
  size_t worst = 0;
  for (size_t i = 0; i < puts; ++i) {
    const std::string key = fmt::format("file:{}", random() % (puts / 2));
    const auto bytes = std::min(static_cast<size_t>(sizes(random)), text.size());
    ASSERT_TRUE(put(*tier, key, std::string_view(text).substr(0, bytes)));
    if (i % 64 == 0) held[random() % held.size()] = get(*tier, key).value_or(Bytes());
    if (i % 16'384 == 0) worst = std::max(worst, resident_bytes());
  }
  worst = std::max(worst, resident_bytes());
  EXPECT_GE(tier->stats().resident_bytes, kCapacity * 9 / 10);  // the budget was used
  EXPECT_LE(worst - before, kCapacity + kCapacity / 10);
}

TEST(MemoryTier, MemoryOfErasedObjectsIsReturnedToTheSystem) {
  auto tier = make_tier({.capacity_bytes = 64 << 20});
  for (int i = 0; i < 40'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("k{}", i), std::string(1000, 'v')));
  const size_t full = resident_bytes();
  for (int i = 0; i < 40'000; ++i) tier->erase(fmt::format("k{}", i), hash64(fmt::format("k{}", i)));
  if (kRssIsAccurate) {
    EXPECT_LE(resident_bytes() + (30 << 20), full);
  }
  EXPECT_LE(tier->stats().resident_bytes, size_t{8} << 20);
}

}  // namespace
}  // namespace ragfs

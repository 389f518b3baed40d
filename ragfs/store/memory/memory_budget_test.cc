// What the memory tier takes from the system, whatever is put, held and erased.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <random>

#include "tests/support/memory_tier_fixture.h"

namespace ragfs {
namespace {

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
constexpr bool kResidentMemoryTellsTheTruth = false;
#else
constexpr bool kResidentMemoryTellsTheTruth = true;
#endif

// Resident memory of this process without what is shared with files.
size_t resident_bytes() {
  std::ifstream statm("/proc/self/statm");
  size_t size = 0;
  size_t resident = 0;
  size_t shared = 0;
  statm >> size >> resident >> shared;
  return (resident - shared) * 4096;
}

TEST(MemoryTier, ResidentMemoryStaysInTheBudgetWhateverTheSizesAndTheHandles) {
  constexpr size_t kCapacity = kResidentMemoryTellsTheTruth ? 64 << 20 : 16 << 20;
  const size_t before = resident_bytes();
  auto tier = make_tier({.capacity_bytes = kCapacity});
  std::mt19937_64 random(1);
  std::vector<Bytes> held(300);
  size_t worst = 0;
  // Each phase another size, so that slabs of one class must be won for another; readers hold some of all.
  for (const size_t bytes : {100UL, 3000UL, 400UL, 200'000UL, 1200UL, 60'000UL, 64UL}) {
    const size_t puts = (kResidentMemoryTellsTheTruth ? 3 : 2) * kCapacity / (bytes + 150);
    for (size_t i = 0; i < puts; ++i) {
      const std::string key = fmt::format("{}-{}", bytes, i);
      ASSERT_TRUE(put(*tier, key, std::string(bytes / 2 + random() % bytes, 'v')));
      if (i % 16 == 0) held[random() % held.size()] = get(*tier, key).value_or(Bytes());
      if (i % 4096 == 0) worst = std::max(worst, resident_bytes());
    }
    worst = std::max(worst, resident_bytes());
    const MemoryTierStats stats = tier->stats();
    // In the small tier of a sanitizer run, slabs that held objects keep alive weigh more: the promise is 10 %.
    EXPECT_LE(stats.resident_bytes, kResidentMemoryTellsTheTruth ? kCapacity : kCapacity + kCapacity / 10) << bytes;
    EXPECT_GE(stats.resident_bytes, kCapacity * 8 / 10) << bytes;
  }
  if (kResidentMemoryTellsTheTruth) {
    EXPECT_LE(worst - before, kCapacity + kCapacity / 10);
  }
  tier->clear();
  held.clear();
  EXPECT_EQ(tier->stats().detached_bytes, 0U);
  EXPECT_EQ(tier->stats().objects, 0U);
  tier->clear();
  EXPECT_LE(tier->stats().resident_bytes, tier->stats().index_bytes);
}

// An agent tree's sizes, all at once and for long: most files are small, a few are not.
TEST(MemoryTier, MillionsOfPutsOfMixedSizesStayInTheBudget) {
  if (!kResidentMemoryTellsTheTruth) return;  // the test above covers the tier's own accounts there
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

TEST(MemoryTier, MemoryOfErasedObjectsGoesBackToTheSystem) {
  auto tier = make_tier({.capacity_bytes = 64 << 20});
  for (int i = 0; i < 40'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("k{}", i), std::string(1000, 'v')));
  const size_t full = resident_bytes();
  for (int i = 0; i < 40'000; ++i) tier->erase(fmt::format("k{}", i), hash64(fmt::format("k{}", i)));
  if (kResidentMemoryTellsTheTruth) {
    EXPECT_LE(resident_bytes() + (30 << 20), full);
  }
  EXPECT_LE(tier->stats().resident_bytes, size_t{8} << 20);
}

}  // namespace
}  // namespace ragfs

#include "ragfs/cache/prefetch/unread_prefetches.h"

#include <gtest/gtest.h>

#include <atomic>
#include <thread>
#include <vector>

#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

TEST(UnreadPrefetchesTest, EntryIsTakenOnce) {
  UnreadPrefetches unread;
  EXPECT_FALSE(unread.take(mix64(1)));
  EXPECT_EQ(unread.add(mix64(1), {}, 0), 0U);
  EXPECT_EQ(unread.add(mix64(2), {.reason = 7, .marked = true}, 0), 0U);
  EXPECT_EQ(unread.size(), 2U);
  EXPECT_FALSE(unread.take(mix64(3)));
  EXPECT_TRUE(unread.take(mix64(1)));
  const auto taken = unread.take(mix64(2));
  ASSERT_TRUE(taken);
  EXPECT_EQ(taken->reason, 7);
  EXPECT_TRUE(taken->marked);
  EXPECT_FALSE(unread.take(mix64(1)));
  EXPECT_EQ(unread.size(), 0U);
}

TEST(UnreadPrefetchesTest, RepeatedPrefetchCountsAsWaste) {
  UnreadPrefetches unread;
  EXPECT_EQ(unread.add(mix64(1), {}, 0), 0U);
  EXPECT_EQ(unread.add(mix64(1), {}, 1), 1U);
  EXPECT_EQ(unread.size(), 1U);
}

TEST(UnreadPrefetchesTest, RemovesAndCountsOldEntries) {
  UnreadPrefetches unread;
  for (uint64_t i = 1; i < 100; ++i) (void)unread.add(mix64(i), {}, static_cast<int64_t>(i));
  const size_t all = unread.size();
  EXPECT_EQ(unread.remove_older_than(0), 0U);
  EXPECT_EQ(unread.remove_older_than(50) + unread.size(), all);
  EXPECT_FALSE(unread.take(mix64(49)));
  EXPECT_TRUE(unread.take(mix64(50)));
}

TEST(UnreadPrefetchesTest, IsBoundedAndRemovesEachEntryOnce) {
  UnreadPrefetches unread;
  constexpr uint64_t kMany = 200'000;
  uint64_t displaced = 0;
  for (uint64_t i = 1; i <= kMany; ++i) displaced += unread.add(mix64(i), {}, static_cast<int64_t>(i));
  EXPECT_LE(unread.size(), 32'768U);
  EXPECT_EQ(displaced + unread.size(), kMany);
  uint64_t taken = 0;
  for (uint64_t i = 1; i <= kMany; ++i) taken += unread.take(mix64(i)) ? 1 : 0;
  EXPECT_EQ(displaced + taken, kMany);
}

TEST(UnreadPrefetchesTest, OnlyOneConcurrentReaderTakesAnEntry) {
  UnreadPrefetches unread;
  constexpr uint64_t kEntries = 2'000;
  for (uint64_t i = 1; i <= kEntries; ++i) (void)unread.add(mix64(i), {}, 0);
  const size_t initial_size = unread.size();
  std::atomic<uint64_t> taken{0};
  std::vector<std::jthread> readers;
  for (int t = 0; t < 4; ++t) {
    readers.emplace_back([&] {
      for (uint64_t i = 1; i <= kEntries; ++i) taken += unread.take(mix64(i)) ? 1 : 0;
    });
  }
  readers.clear();
  EXPECT_EQ(taken.load(), initial_size);
  EXPECT_EQ(unread.size(), 0U);
}

}  // namespace
}  // namespace ragfs

#include "ragfs/cache/prefetch/cooldown_table.h"

#include <gtest/gtest.h>

#include <atomic>
#include <thread>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/cache/prefetch/sequential_reads.h"

namespace ragfs {
namespace {

TEST(CooldownTableTest, AdmitsAKeyOncePerCooldown) {
  CooldownTable table(2'000);
  EXPECT_TRUE(table.try_admit(mix64(1), 10));
  EXPECT_FALSE(table.try_admit(mix64(1), 10));
  EXPECT_FALSE(table.try_admit(mix64(1), 2'009));
  EXPECT_TRUE(table.try_admit(mix64(2), 2'009)) << "each key has its own cooldown";
  EXPECT_TRUE(table.try_admit(mix64(1), 2'010));
  EXPECT_FALSE(table.try_admit(mix64(1), 2'011));
}

TEST(CooldownTableTest, HandlesTimestampWraparound) {
  CooldownTable table(2'000);
  const int64_t before = (int64_t{1} << 32) - 100;
  EXPECT_TRUE(table.try_admit(mix64(7), before));
  EXPECT_FALSE(table.try_admit(mix64(7), before + 1'000));
  EXPECT_TRUE(table.try_admit(mix64(7), before + 2'000));
}

TEST(CooldownTableTest, AdmitsOneOfSeveralConcurrentCallers) {
  CooldownTable table(1'000);
  std::atomic<int> admitted{0};
  std::vector<std::jthread> threads;
  for (int t = 0; t < 4; ++t) {
    threads.emplace_back([&] {
      for (int i = 0; i < 1'000; ++i) admitted += table.try_admit(mix64(3), 500) ? 1 : 0;
    });
  }
  threads.clear();
  EXPECT_EQ(admitted.load(), 1);
}

TEST(SequentialReadsTest, ReturnsThePreviousFileOfTheDirectory) {
  SequentialReads reads;
  EXPECT_EQ(reads.record(1, "a"), "");
  EXPECT_EQ(reads.record(1, "b"), "a");
  EXPECT_EQ(reads.record(2, "x"), "") << "another directory";
  EXPECT_EQ(reads.record(1, "b"), "") << "rereading a file is not a sequence";
  EXPECT_EQ(reads.record(1, "c"), "b");
  EXPECT_EQ(reads.record(2, "y"), "x");
}

}  // namespace
}  // namespace ragfs

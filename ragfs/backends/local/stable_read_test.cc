#include "ragfs/backends/local/stable_read.h"

#include <gtest/gtest.h>

namespace ragfs {
namespace {

constexpr int64_t kSecond = 1'000'000'000;

struct stat changed_at(int64_t ns) {
  struct stat status = {};
  status.st_ctim = {.tv_sec = ns / kSecond, .tv_nsec = ns % kSecond};
  return status;
}

TEST(StableRead, RequiresCtimeTwoSecondsBeforeRead) {
  ManualClock clock(100 * kSecond);
  const StableRead read(clock);
  EXPECT_TRUE(read.unchanged(changed_at(97 * kSecond)));
  EXPECT_FALSE(read.unchanged(changed_at(98 * kSecond))) << "a truncated ctime of 98 may mean 98.9";
  EXPECT_FALSE(read.unchanged(changed_at(100 * kSecond)));
  EXPECT_FALSE(read.unchanged(changed_at(200 * kSecond))) << "ctime in the future";
  clock.advance_ns(3600 * kSecond);
  EXPECT_TRUE(read.unchanged(changed_at(97 * kSecond))) << "the duration of the read does not matter";
  EXPECT_FALSE(read.unchanged(changed_at(101 * kSecond))) << "changed during the read";
}

// After the clock is set back, a change gets a ctime from before the start of the read.
TEST(StableRead, IsInconclusiveAfterClockStep) {
  for (const int64_t step : {-3600 * kSecond, -kSecond, 3600 * kSecond}) {
    ManualClock clock(100 * kSecond);
    const StableRead read(clock);
    clock.step_wall_ns(step);
    EXPECT_FALSE(read.unchanged(changed_at(50 * kSecond))) << step;
  }
}

}  // namespace
}  // namespace ragfs

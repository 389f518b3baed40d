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

TEST(SettledRead, AFileThatChangedBeforeTheLastSecondsStayedTheSame) {
  ManualClock clock(100 * kSecond);
  const SettledRead read(clock);
  EXPECT_TRUE(read.unchanged(changed_at(97 * kSecond)));
  EXPECT_FALSE(read.unchanged(changed_at(98 * kSecond))) << "whole seconds are cut off: it may have been 98.9";
  EXPECT_FALSE(read.unchanged(changed_at(100 * kSecond)));
  EXPECT_FALSE(read.unchanged(changed_at(200 * kSecond))) << "of the future";
  clock.advance_ns(3600 * kSecond);
  EXPECT_TRUE(read.unchanged(changed_at(97 * kSecond))) << "however long it took";
  EXPECT_FALSE(read.unchanged(changed_at(101 * kSecond))) << "while it was read";
}

// A change that is made after the clock was set back is stamped with a time from before the read.
TEST(SettledRead, SaysNothingWhenTheClockWasSet) {
  for (const int64_t step : {-3600 * kSecond, -kSecond, 3600 * kSecond}) {
    ManualClock clock(100 * kSecond);
    const SettledRead read(clock);
    clock.step_wall_ns(step);
    EXPECT_FALSE(read.unchanged(changed_at(50 * kSecond))) << step;
  }
}

}  // namespace
}  // namespace ragfs

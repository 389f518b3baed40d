#include "ragfs/base/backoff.h"

#include <gtest/gtest.h>

#include "tests/support/hooks/deterministic_scheduler.h"

namespace ragfs {
namespace {

TEST(Backoff, DoublesUpToItsLimitUntilItIsReset) {
  DeterministicScheduler without_jitter(1);
  Backoff backoff(10, 50);
  for (const int64_t ms : {10, 20, 40, 50, 50}) EXPECT_EQ(backoff.next_ns(), ms * kNsPerMs);
  EXPECT_EQ(backoff.delay_ns(INT64_MAX), 50 * kNsPerMs);
  backoff.reset();
  EXPECT_EQ(backoff.next_ns(), 10 * kNsPerMs);
}

}  // namespace
}  // namespace ragfs

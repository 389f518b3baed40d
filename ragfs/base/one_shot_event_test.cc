#include "ragfs/base/one_shot_event.h"

#include <gtest/gtest.h>

#include <chrono>
#include <thread>
#include <vector>

namespace ragfs {
namespace {

TEST(OneShotEvent, WakesAllWaitersAndPublishesEarlierWrites) {
  for (int round = 0; round < 50; ++round) {
    OneShotEvent event;
    int written = 0;
    std::atomic<int> saw_write{0};
    {
      std::vector<std::jthread> waiters;
      for (int i = 0; i < 20; ++i) {
        waiters.emplace_back([&] {
          if (event.wait_until(Deadline::in_ms(60'000)) && written == round + 1) ++saw_write;
        });
      }
      written = round + 1;
      event.set();
      event.set();
    }
    ASSERT_EQ(saw_write.load(), 20);
    EXPECT_TRUE(event.wait_until(Deadline::in_ms(0))) << "a set event ignores the deadline";
  }
}

// Each woken waiter wakes the next. A waiter that times out at the same moment must not break this chain.
TEST(OneShotEvent, WakesRemainingWaitersWhileOthersTimeOut) {
  for (int round = 0; round < 100; ++round) {
    OneShotEvent event;
    std::atomic<int> woken{0};
    {
      std::vector<std::jthread> waiters;
      for (int i = 0; i < 32; ++i) {
        waiters.emplace_back([&, i] {
          const bool times_out = i % 2 == 0;
          const bool set = event.wait_until(Deadline::in_ms(times_out ? 1 : 60'000));
          if (!times_out && set) ++woken;
        });
      }
      const auto set_at = std::chrono::steady_clock::now() + std::chrono::microseconds(900 + round * 2);
      while (std::chrono::steady_clock::now() < set_at) std::this_thread::yield();
      event.set();
    }
    ASSERT_EQ(woken.load(), 16) << round;
  }
}

TEST(OneShotEvent, WaitTimesOutAtTheDeadline) {
  OneShotEvent event;
  EXPECT_FALSE(event.wait_until(Deadline::in_ms(0)));
  const Deadline deadline = Deadline::in_ms(20);
  EXPECT_FALSE(event.wait_until(deadline));
  EXPECT_TRUE(deadline.expired());
  EXPECT_FALSE(event.is_set());
  event.set();
  EXPECT_TRUE(event.is_set());
  EXPECT_TRUE(event.wait_until(Deadline::never()));
}

}  // namespace
}  // namespace ragfs

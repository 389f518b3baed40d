#include "ragfs/base/deterministic_scheduler.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "ragfs/clock.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/random.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"

namespace ragfs {
namespace {

TEST(Turns, TheFirstInPriorityRunsUntilItWaits) {
  Turns turns(1);
  turns.set_priority(0);
  std::string said;
  Mutex mutex;
  CondVar called;
  bool is_called = false;
  turns.set_priority_of_next(2);
  Thread first([&] {
    said += "a";
    MutexLock lock(mutex);
    while (!is_called) called.wait_until(mutex, Deadline::never());
    said += "d";
  });
  turns.set_priority_of_next(1);
  Thread second([&] {
    said += "b";
    {
      MutexLock lock(mutex);
      is_called = true;
      called.notify_all();
    }
    said += "c";
    turns.give_way();
    said += "e";
  });
  EXPECT_EQ(said, "") << "nobody else runs before the first member gives way";
  turns.give_way();
  EXPECT_EQ(said, "abcde");
  first.join();
  second.join();
}

TEST(Turns, WhoFallsBackGoesOnWhenNoneBeforeItCan) {
  Turns turns(1);
  std::string said;
  std::vector<Thread> threads;
  for (const char name : {'a', 'b'}) {
    turns.set_priority_of_next(10);
    threads.emplace_back([&, name] {
      said += name;
      turns.fall_back(5);
      said += name;
    });
  }
  turns.give_way();
  EXPECT_EQ(said, "abab");
  threads.clear();
}

TEST(Turns, TimeJumpsToTheNextDeadlineWhenAllWait) {
  Turns turns(1);
  const int64_t began_ns = Clock::system().monotonic_ns();
  constexpr int64_t kHourMs = 3'600'000;
  Mutex mutex;
  CondVar never;
  MutexLock lock(mutex);
  EXPECT_FALSE(never.wait_until(mutex, Deadline::in_ms(kHourMs)));
  const int64_t passed_ms = (Clock::system().monotonic_ns() - began_ns) / kNsPerMs;
  EXPECT_EQ(passed_ms, kHourMs);
}

TEST(Turns, AnEventWakesItsWaiters) {
  Turns turns(1);
  OneShotEvent event;
  bool seen = false;
  turns.set_priority_of_next(1);
  Thread waiter([&] { seen = event.wait_until(Deadline::in_ms(1'000)); });
  turns.give_way();
  event.set();
  waiter.join();
  EXPECT_TRUE(seen);
}

TEST(Turns, RandomNumbersFollowFromTheSeed) {
  const auto draw = [](uint64_t seed) {
    const Turns turns(seed);
    return random_u64();
  };
  EXPECT_EQ(draw(1), draw(1));
  EXPECT_NE(draw(1), draw(2));
}

TEST(TurnsDeathTest, ThreadsThatWaitForEachOtherForEverAreToldOf) {
  const auto dead_lock = [] {
    Turns turns(1);
    Mutex mutex;
    CondVar never;
    MutexLock lock(mutex);
    never.wait_until(mutex, Deadline::never());
  };
  EXPECT_DEATH(dead_lock(), "all threads wait for each other");
}

}  // namespace
}  // namespace ragfs

#include "tests/support/hooks/deterministic_scheduler.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/random.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

TEST(DeterministicScheduler, HighestPriorityThreadRunsUntilItBlocks) {
  DeterministicScheduler scheduler(1);
  scheduler.set_priority(0);
  std::string trace;
  Mutex mutex;
  CondVar condition;
  bool signaled = false;
  scheduler.set_new_thread_priority(2);
  Thread first("test", [&] {
    trace += "a";
    MutexLock lock(mutex);
    while (!signaled) condition.wait_until(mutex, Deadline::never());
    trace += "d";
  });
  scheduler.set_new_thread_priority(1);
  Thread second("test", [&] {
    trace += "b";
    {
      MutexLock lock(mutex);
      signaled = true;
      condition.notify_all();
    }
    trace += "c";
    scheduler.yield();
    trace += "e";
  });
  EXPECT_EQ(trace, "") << "no other thread runs before the main thread yields";
  scheduler.yield();
  EXPECT_EQ(trace, "abcde");
  first.join();
  second.join();
}

TEST(DeterministicScheduler, RequeuedThreadRunsAfterThreadsAheadOfIt) {
  DeterministicScheduler scheduler(1);
  std::string trace;
  std::vector<Thread> threads;
  for (const char name : {'a', 'b'}) {
    scheduler.set_new_thread_priority(10);
    threads.emplace_back("test", [&, name] {
      trace += name;
      scheduler.requeue(5);
      trace += name;
    });
  }
  scheduler.yield();
  EXPECT_EQ(trace, "abab");
  threads.clear();
}

TEST(DeterministicScheduler, TimeJumpsToTheNextDeadlineWhenAllWait) {
  DeterministicScheduler scheduler(1);
  const int64_t start_ns = Clock::system().monotonic_ns();
  constexpr int64_t kHourMs = 3'600'000;
  Mutex mutex;
  CondVar never;
  MutexLock lock(mutex);
  EXPECT_FALSE(never.wait_until(mutex, Deadline::in_ms(kHourMs)));
  const int64_t elapsed_ms = (Clock::system().monotonic_ns() - start_ns) / kNsPerMs;
  EXPECT_EQ(elapsed_ms, kHourMs);
}

TEST(DeterministicScheduler, AnEventWakesItsWaiters) {
  DeterministicScheduler scheduler(1);
  OneShotEvent event;
  bool was_set = false;
  scheduler.set_new_thread_priority(1);
  Thread waiter("test", [&] { was_set = event.wait_until(Deadline::in_ms(1'000)); });
  scheduler.yield();
  event.set();
  waiter.join();
  EXPECT_TRUE(was_set);
}

TEST(DeterministicScheduler, RandomNumbersDependOnlyOnTheSeed) {
  const auto first_random = [](uint64_t seed) {
    const DeterministicScheduler scheduler(seed);
    return random_u64();
  };
  EXPECT_EQ(first_random(1), first_random(1));
  EXPECT_NE(first_random(1), first_random(2));
}

TEST(DeterministicSchedulerDeathTest, AbortsOnDeadlock) {
  const auto deadlock = [] {
    DeterministicScheduler scheduler(1);
    Mutex mutex;
    CondVar never;
    MutexLock lock(mutex);
    never.wait_until(mutex, Deadline::never());
  };
  EXPECT_DEATH(deadlock(), "deadlock: all scheduled threads");
}

}  // namespace
}  // namespace ragfs

#include "ragfs/base/thread_pool.h"

#include <gtest/gtest.h>
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <optional>
#include <system_error>
#include <vector>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sleep.h"
#include "tests/support/hooks/deterministic_scheduler.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

// Under a DeterministicScheduler, lets the other threads run for that much virtual time.
void pass_virtual_ms(int64_t ms) { sleep_until(Deadline::in_ms(ms)); }

void refuse_new_threads() {
  PausePoints::set_handler("thread.start", [] { throw std::system_error(EAGAIN, std::generic_category()); });
}

TEST(ThreadPool, BoundsThreadsAndPendingCalls) {
  DeterministicScheduler scheduler(1);
  OneShotEvent released;
  int calls = 0;
  ThreadPool pool({.name = "test", .max_threads = 3}, [&] {
    ++calls;
    released.wait_until(Deadline::never());
  });
  EXPECT_EQ(pool.threads(), 0U);
  for (int i = 0; i < 10; ++i) {
    EXPECT_TRUE(pool.wake());
    pass_virtual_ms(1);
  }
  EXPECT_EQ(calls, 3);
  released.set();
  pool.stop();
  EXPECT_EQ(calls, 6) << "stop() runs the pending calls";
  EXPECT_FALSE(pool.wake());
}

TEST(ThreadPool, ShrinksUnderALightLoadAndWhenIdle) {
  DeterministicScheduler scheduler(1);
  for (const size_t kept : {0U, 1U}) {
    ThreadPool pool({.name = "test", .max_threads = 4, .kept_threads = kept, .idle_ms = 100}, [] {});
    for (int i = 0; i < 4; ++i) EXPECT_TRUE(pool.wake());
    EXPECT_EQ(pool.threads(), 4U);
    for (int i = 0; i < 20; ++i) {
      pass_virtual_ms(10);
      EXPECT_TRUE(pool.wake());
    }
    EXPECT_EQ(pool.threads(), 1U);
    pass_virtual_ms(200);
    EXPECT_EQ(pool.threads(), kept);
  }
}

TEST(ThreadPool, LosesNoCallWhileThreadsEnd) {
  constexpr size_t kCalls = 300;
  std::array<OneShotEvent, kCalls> called;
  std::atomic<size_t> calls{0};
  ThreadPool pool({.name = "test", .max_threads = 2, .idle_ms = 0}, [&] { called[calls++].set(); });
  for (OneShotEvent& event : called) {
    ASSERT_TRUE(pool.wake());
    ASSERT_TRUE(event.wait_until(Deadline::in_ms(20'000)));
  }
}

TEST(ThreadPool, NamesItsThreads) {
  std::array<char, 16> name{};
  ThreadPool pool({.name = "ragfs-disk-read"},
                  [&] { ::pthread_getname_np(::pthread_self(), name.data(), name.size()); });
  EXPECT_TRUE(pool.wake());
  pool.stop();
  EXPECT_STREQ(name.data(), "ragfs-disk-read");
}

TEST(ThreadPool, FailsOnlyWithoutAnyThread) {
  OneShotEvent released;
  std::atomic<int> calls{0};
  ThreadPool pool({.name = "test", .max_threads = 4}, [&] {
    ++calls;
    released.wait_until(Deadline::never());
  });
  refuse_new_threads();
  EXPECT_FALSE(pool.wake());
  PausePoints::clear();
  EXPECT_TRUE(pool.wake());
  refuse_new_threads();
  EXPECT_TRUE(pool.wake());
  PausePoints::clear();
  EXPECT_EQ(pool.threads(), 1U);
  released.set();
  pool.stop();
  EXPECT_EQ(calls.load(), 2);
}

// The child starts no thread, because ThreadSanitizer does not support that. tests/safety does it with the module.
TEST(ThreadPool, AChildDoesNotWaitForTheThreadsOfItsParent) {
  OneShotEvent started;
  OneShotEvent released;
  std::optional<ThreadPool> pool(std::in_place, ThreadPool::Options{.name = "test"}, [&] {
    started.set();
    released.wait_until(Deadline::never());
  });
  ASSERT_TRUE(pool->wake());
  started.wait_until(Deadline::never());
  const pid_t child = ::fork();
  if (child == 0) {
    ::alarm(20);
    const size_t threads = pool->threads();
    pool.reset();
    ::_exit(static_cast<int>(threads));
  }
  int status = -1;
  ::waitpid(child, &status, 0);
  EXPECT_EQ(status, 0);
  released.set();
}

TEST(PeriodicTask, RunsWhenDueOrWokenAndThenEndsItsThread) {
  DeterministicScheduler scheduler(1);
  const int64_t start_ns = Clock::system().monotonic_ns();
  std::vector<int64_t> seconds;
  PeriodicTask task("test", [&] {
    seconds.push_back((Clock::system().monotonic_ns() - start_ns) / kNsPerSec);
    return seconds.size() < 4 ? Deadline::in_ms(60'000) : Deadline::never();
  });
  for (const int64_t ms : {30'000, 10'000, 20'000}) {
    EXPECT_TRUE(task.wake_at(Deadline::in_ms(ms)));
    pass_virtual_ms(1);
  }
  pass_virtual_ms(100'000);
  EXPECT_TRUE(task.wake());
  pass_virtual_ms(200'000);
  EXPECT_EQ(seconds, (std::vector<int64_t>{10, 70, 100, 160}));
  EXPECT_FALSE(task.has_thread());
}

TEST(PeriodicTask, StopInterruptsTheRunAndStartsNoOther) {
  DeterministicScheduler scheduler(1);
  const Deadline timeout = Deadline::in_ms(60'000);
  int runs = 0;
  PeriodicTask task("test", [&] {
    ++runs;
    sleep_interruptibly(timeout);
    return Deadline::in_ms(0);
  });
  EXPECT_TRUE(task.wake());
  pass_virtual_ms(1);
  EXPECT_TRUE(task.wake());
  task.stop();
  EXPECT_EQ(runs, 1);
  EXPECT_FALSE(timeout.expired());
}

}  // namespace
}  // namespace ragfs

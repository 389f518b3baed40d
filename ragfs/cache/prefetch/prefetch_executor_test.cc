#include "ragfs/cache/prefetch/prefetch_executor.h"

#include <gtest/gtest.h>

#include <atomic>
#include <functional>
#include <string>
#include <thread>

#include "ragfs/base/sleep.h"

namespace ragfs {
namespace {

using enum PrefetchPriority;

class PrefetchExecutorTest : public ::testing::Test {
 protected:
  void open(PrefetchConfig config) {
    config.enabled = true;
    if (!throttled) config.busy_reads_per_second = 0;
    ASSERT_TRUE(config.validate());
    executor = std::make_unique<PrefetchExecutor>(config, clock, rate_clock);
  }
  void TearDown() override {
    unblock();
    if (executor) {
      EXPECT_TRUE(executor->stop(owner, Deadline::in_ms(20'000)));
    }
    executor.reset();
  }
  // Blocks the executor's only thread until unblock().
  void block_thread() {
    executor->submit(owner, high, [this] {
      blocked = true;
      while (!released.load()) std::this_thread::yield();
    });
    while (!blocked.load()) std::this_thread::yield();
  }
  void unblock() { released = true; }
  void submit(PrefetchPriority priority, char name) {
    executor->submit(owner, priority, [this, name] {
      MutexLock lock(mutex);
      done += name;
    });
  }
  std::string finished() {
    EXPECT_TRUE(executor->wait_until_idle(Deadline::in_ms(20'000)));
    MutexLock lock(mutex);
    return done;
  }
  uint64_t dropped() const { return owner.read(CacheCounter::prefetch_dropped); }

  // Advances the rate clock and simulates reads until `condition` is true.
  bool run_until(uint64_t reads_per_ms, const std::function<bool()>& condition) {
    constexpr int kMaxSteps = 5'000;
    for (int i = 0; i < kMaxSteps && !condition(); ++i) {
      owner.add(CacheCounter::file_hit, reads_per_ms);
      rate_clock.advance_ms(1);
      // Wait for a tick of the monitor, which sends no notification.
      sleep_until(Deadline::in_ms(2));
    }
    return condition();
  }
  bool ran(char name) {
    MutexLock lock(mutex);
    return done.contains(name);
  }

  ManualClock clock;
  ManualClock rate_clock;
  bool throttled = false;
  CacheCounters owner;
  std::atomic<bool> blocked{false};
  std::atomic<bool> released{false};
  Mutex mutex;
  std::string done;
  std::unique_ptr<PrefetchExecutor> executor;
};

TEST_F(PrefetchExecutorTest, HighPriorityRunsFirst) {
  open({.concurrency = 1});
  block_thread();
  for (const auto& [priority, name] : {std::pair{low, 'l'}, {normal, 'n'}, {high, 'h'}, {low, 'm'}, {high, 'i'}}) {
    submit(priority, name);
  }
  unblock();
  EXPECT_EQ(finished(), "hinlm");
  EXPECT_EQ(dropped(), 0U);
}

TEST_F(PrefetchExecutorTest, FullQueueDropsTheOldestLowPriorityTask) {
  open({.concurrency = 1, .max_queued = 3});
  block_thread();
  submit(low, 'a');
  submit(low, 'b');
  submit(normal, 'n');
  submit(low, 'c');  // dropped: no task has a lower priority
  EXPECT_EQ(dropped(), 1U);
  submit(high, 'h');  // replaces a
  EXPECT_EQ(dropped(), 2U);
  submit(normal, 'o');  // replaces b
  submit(high, 'i');    // replaces n
  submit(high, 'j');    // replaces o
  submit(high, 'k');    // dropped: all tasks have the same priority
  EXPECT_EQ(dropped(), 6U);
  EXPECT_EQ(executor->queued(), 3U);
  unblock();
  EXPECT_EQ(finished(), "hij");
}

// The limit is 20 reads per millisecond.
TEST_F(PrefetchExecutorTest, TasksWaitWhileReadersAreBusy) {
  throttled = true;
  open({.concurrency = 2, .busy_reads_per_second = 20'000});
  submit(high, 'a');
  EXPECT_TRUE(run_until(30, [&] { return executor->busy(); }));
  EXPECT_FALSE(ran('a')) << "no task starts before the rate was measured";
  submit(high, 'b');
  EXPECT_FALSE(run_until(30, [&] { return ran('b') || dropped() > 0; }) && ran('b'));
  EXPECT_TRUE(executor->busy());
  EXPECT_EQ(dropped(), 2U) << "both tasks were throttled for too long";
  submit(high, 'c');
  EXPECT_TRUE(run_until(10, [&] { return ran('c'); })) << "the read rate has fallen";
  EXPECT_FALSE(executor->busy());
  EXPECT_EQ(finished(), "c");
}

TEST_F(PrefetchExecutorTest, ThrottlingKeepsWarmUpTasks) {
  throttled = true;
  open({.concurrency = 1, .busy_reads_per_second = 20'000});
  EXPECT_TRUE(run_until(30, [&] {
    if (executor->queued() == 0) submit(warm, 'w');
    return executor->busy();
  }));
  submit(low, 'l');
  EXPECT_TRUE(run_until(30, [&] { return dropped() == 1; }));
  EXPECT_EQ(executor->queued(), 1U);
  EXPECT_TRUE(run_until(0, [&] { return ran('w'); }));
}

TEST_F(PrefetchExecutorTest, IdleThreadsEndAndStartAgain) {
  open({.concurrency = 4, .idle_ms = 1});
  EXPECT_EQ(executor->threads(), 0U);
  for (const char name : {'a', 'b', 'c'}) {
    for (int i = 0; i < 8; ++i) submit(high, name);
    EXPECT_TRUE(run_until(0, [&] { return ran(name) && executor->queued() == 0 && executor->threads() == 0; }));
  }
}

// An old measurement of the read rate must not allow a task to start.
TEST_F(PrefetchExecutorTest, MeasuresTheRateAgainAfterSleeping) {
  throttled = true;
  open({.concurrency = 1, .busy_reads_per_second = 20'000});
  submit(high, 'a');
  EXPECT_TRUE(run_until(0, [&] { return ran('a'); }));
  EXPECT_TRUE(run_until(0, [&] { return executor->is_sleeping(); }));
  rate_clock.advance_ms(60'000);
  owner.add(CacheCounter::file_hit, 1'000'000'000);
  submit(high, 'b');
  EXPECT_TRUE(run_until(30, [&] { return executor->busy(); }));
  EXPECT_FALSE(ran('b'));
}

TEST_F(PrefetchExecutorTest, LimitsConcurrency) {
  open({.concurrency = 3, .max_queued = 1'000});
  std::atomic<int> active{0};
  std::atomic<int> peak{0};
  for (int i = 0; i < 300; ++i) {
    executor->submit(owner, normal, [&] {
      const int running = ++active;
      int seen = peak.load();
      while (seen < running && !peak.compare_exchange_weak(seen, running)) {
      }
      std::this_thread::yield();
      --active;
    });
  }
  (void)finished();
  EXPECT_LE(peak.load(), 3);
  EXPECT_GE(peak.load(), 1);
}

TEST_F(PrefetchExecutorTest, LimitsBytesPerSecond) {
  open({.concurrency = 1, .bytes_per_second = 10'000});
  EXPECT_TRUE(executor->may_continue(owner));
  executor->spend(9'999);
  EXPECT_TRUE(executor->may_continue(owner));
  executor->spend(5'001);
  EXPECT_FALSE(executor->may_continue(owner)) << "overdrawn by 5,000";
  EXPECT_EQ(dropped(), 1U);
  clock.advance_ms(499);
  EXPECT_FALSE(executor->may_continue(owner));
  clock.advance_ms(2);
  EXPECT_TRUE(executor->may_continue(owner));
  clock.advance_ms(60'000);
  executor->spend(10'001);
  EXPECT_FALSE(executor->may_continue(owner)) << "the budget holds at most one second's worth";
}

TEST_F(PrefetchExecutorTest, StopDropsQueuedTasksAndWaitsForRunningOnes) {
  open({.concurrency = 1});
  CacheCounters other;
  block_thread();
  submit(high, 'a');
  executor->submit(other, low, [this] {
    MutexLock lock(mutex);
    done += 'o';
  });
  EXPECT_FALSE(executor->stop(owner, Deadline::in_ms(20))) << "one task is still running";
  EXPECT_EQ(dropped(), 1U);
  EXPECT_FALSE(executor->may_continue(owner)) << "the running task must stop";
  submit(high, 'b');
  EXPECT_EQ(dropped(), 2U) << "new tasks are dropped";
  unblock();
  EXPECT_TRUE(executor->stop(owner, Deadline::in_ms(20'000)));
  EXPECT_EQ(finished(), "o") << "the other owner's task still runs";
  EXPECT_TRUE(executor->stop(other, Deadline::in_ms(20'000)));
}

TEST(PrefetchConfigTest, ErrorsGiveTheAllowedRange) {
  EXPECT_TRUE(PrefetchConfig().validate());
  for (const PrefetchConfig& invalid :
       {PrefetchConfig{.concurrency = 0}, PrefetchConfig{.max_queued = 0}, PrefetchConfig{.max_objects = 3},
        PrefetchConfig{.max_objects = 257}, PrefetchConfig{.busy_reads_per_second = 1'000'000'001},
        PrefetchConfig{.cooldown_ms = 0}, PrefetchConfig{.cooldown_ms = 10'001},
        PrefetchConfig{.bytes_per_second = 1}}) {
    const auto valid = invalid.validate();
    ASSERT_FALSE(valid);
    EXPECT_NE(valid.error().message.find("it must be"), std::string::npos) << valid.error().message;
  }
}

}  // namespace
}  // namespace ragfs

#include "ragfs/base/parallel_loop.h"

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <thread>
#include <vector>

#include "tests/support/eventually.h"

namespace ragfs {
namespace {

TEST(ParallelLoop, RunsEachItemOnce) {
  ParallelLoop loop({.name = "test", .width = 4, .max_width = 12});
  for (const size_t count : {0U, 1U, 3U, 1000U}) {
    std::vector<std::atomic<int>> done(count);
    loop.for_each(count, 4, [&](size_t i) { ++done[i]; });
    for (size_t i = 0; i < count; ++i) EXPECT_EQ(done[i].load(), 1) << i;
  }
}

TEST(ParallelLoop, LimitsConcurrencyToItsWidth) {
  ParallelLoop loop({.name = "test", .width = 3, .max_width = 9});
  std::atomic<int> active{0};
  std::atomic<int> peak{0};
  loop.for_each(200, 3, [&](size_t) {
    const int running = ++active;
    int seen = peak.load();
    while (seen < running && !peak.compare_exchange_weak(seen, running)) {
    }
    std::this_thread::yield();
    --active;
  });
  EXPECT_LE(peak.load(), 3);
}

TEST(ParallelLoop, CallersDoNotBlockEachOther) {
  ParallelLoop loop({.name = "test", .width = 2, .max_width = 6});
  std::atomic<bool> released{false};
  std::atomic<int> waiting{0};
  std::thread stuck([&] {
    loop.for_each(2, 2, [&](size_t) {
      ++waiting;
      while (!released.load()) std::this_thread::yield();
    });
  });
  while (waiting.load() < 2) std::this_thread::yield();  // the only worker is busy
  std::atomic<int> done{0};
  loop.for_each(10, 2, [&](size_t) { ++done; });
  EXPECT_EQ(done.load(), 10);
  released = true;
  stuck.join();
}

TEST(ParallelLoop, SupportsConcurrentCallers) {
  ParallelLoop loop({.name = "test", .width = 4, .max_width = 12});
  std::atomic<uint64_t> done{0};
  std::vector<std::thread> callers;
  for (int t = 0; t < 8; ++t) {
    callers.emplace_back([&] {
      for (int round = 0; round < 50; ++round) loop.for_each(20, 4, [&](size_t) { ++done; });
    });
  }
  for (std::thread& caller : callers) caller.join();
  EXPECT_EQ(done.load(), 8U * 50 * 20);
}

TEST(ParallelLoop, InterruptOfTheCallerReachesTheWorkers) {
  constexpr size_t kWidth = 3;
  std::atomic<size_t> started{0};
  const InterruptScope scope([&] { return started == kWidth; });
  parallel_for("test", kWidth, kWidth, [&](size_t) {
    ++started;
    EXPECT_TRUE(eventually([] { return is_interrupted(); }));
  });
}

}  // namespace
}  // namespace ragfs

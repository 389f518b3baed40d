#include "ragfs/cache/read_executor.h"

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <thread>
#include <vector>

namespace ragfs {
namespace {

TEST(ReadExecutor, RunsEachItemOnce) {
  ReadExecutor executor(4);
  for (const size_t count : {0U, 1U, 3U, 1000U}) {
    std::vector<std::atomic<int>> done(count);
    executor.for_each(count, [&](size_t i) { ++done[i]; });
    for (size_t i = 0; i < count; ++i) EXPECT_EQ(done[i].load(), 1) << i;
  }
}

TEST(ReadExecutor, LimitsConcurrencyToItsWidth) {
  ReadExecutor executor(3);
  std::atomic<int> active{0};
  std::atomic<int> peak{0};
  executor.for_each(200, [&](size_t) {
    const int running = ++active;
    int seen = peak.load();
    while (seen < running && !peak.compare_exchange_weak(seen, running)) {
    }
    std::this_thread::yield();
    --active;
  });
  EXPECT_LE(peak.load(), 3);
}

TEST(ReadExecutor, CallersDoNotBlockEachOther) {
  ReadExecutor executor(2);
  std::atomic<bool> released{false};
  std::atomic<int> waiting{0};
  std::thread stuck([&] {
    executor.for_each(2, [&](size_t) {
      ++waiting;
      while (!released.load()) std::this_thread::yield();
    });
  });
  while (waiting.load() < 2) std::this_thread::yield();  // the only worker is busy
  std::atomic<int> done{0};
  executor.for_each(10, [&](size_t) { ++done; });
  EXPECT_EQ(done.load(), 10);
  released = true;
  stuck.join();
}

TEST(ReadExecutor, SupportsConcurrentCallers) {
  ReadExecutor executor(4);
  std::atomic<uint64_t> done{0};
  std::vector<std::thread> callers;
  for (int t = 0; t < 8; ++t) {
    callers.emplace_back([&] {
      for (int round = 0; round < 50; ++round) executor.for_each(20, [&](size_t) { ++done; });
    });
  }
  for (std::thread& caller : callers) caller.join();
  EXPECT_EQ(done.load(), 8U * 50 * 20);
}

}  // namespace
}  // namespace ragfs

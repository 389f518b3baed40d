#include "tests/redis/outage_run.h"

#include <fmt/core.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdlib>
#include <thread>

#include "ragfs/config.h"
#include "tests/redis/redis_fixture.h"
#include "tests/support/seed.h"

namespace ragfs::redis_test {
namespace {

using stress::Stack;

// The counters of the current OutageRun; nullptr between runs.
const stress::StressCounts* running_counts = nullptr;

uint64_t hits_of(const Stack& stack) {
  uint64_t sum = 0;
  for (const CacheCounter counter : {CacheCounter::file_hit, CacheCounter::directory_hit, CacheCounter::stat_hit}) {
    sum += stack.count(counter);
  }
  return sum;
}

uint64_t lookups_of(const Stack& stack) {
  uint64_t sum = hits_of(stack);
  for (const CacheCounter counter : {CacheCounter::file_miss, CacheCounter::directory_miss, CacheCounter::stat_miss}) {
    sum += stack.count(counter);
  }
  return sum;
}

// Measures the hit rate over the next `ms` milliseconds.
double hit_rate(const Stack& stack, int64_t ms = 300) {
  const uint64_t hits = hits_of(stack);
  const uint64_t lookups = lookups_of(stack);
  run_workload_for(ms);
  const uint64_t total = lookups_of(stack) - lookups;
  return total == 0 ? 0 : static_cast<double>(hits_of(stack) - hits) / static_cast<double>(total);
}

// Samples the hit rate until it exceeds `minimum`, for at most 20 s. Returns the last sample.
double await_hit_rate(const Stack& stack, double minimum) {
  const Deadline deadline = Deadline::in_ms(20'000);
  double rate = hit_rate(stack);
  while (rate <= minimum && !deadline.expired()) rate = hit_rate(stack);
  return rate;
}

}  // namespace

void expect_recovery(Stack& stack, const std::function<void()>& restart) {
  restart();
  EXPECT_TRUE(eventually(
      [&] { return stack.provider().put(CacheKey("probe"), {"", "x"}, {}, Deadline::in_ms(1'000)).has_value(); }));
  EXPECT_GT(await_hit_rate(stack, 0), 0);
  run_workload_for(300);
}

void run_workload_for(int64_t ms) {
  constexpr uint64_t kMinOperations = 50;
  ASSERT_NE(running_counts, nullptr) << "no workload is running";
  const uint64_t target = running_counts->operations + kMinOperations;
  std::this_thread::sleep_for(std::chrono::milliseconds(ms));
  EXPECT_TRUE(eventually([&] { return running_counts->operations >= target; })) << "the workload makes no progress";
}

int repeated(int few, int many) { return std::getenv("RAGFS_TEST_FULL") == nullptr ? few : many; }

GuardConfig default_guard(const char* name) {
  CacheConfig cache;
  cache.provider = name;
  return GuardConfig::for_engine(cache.effective_operation_timeout_ms());
}

void OutageRun::run() const {
  stress::StressSetting setting = stress::setting_for_provider(provider);
  setting.name = ::testing::UnitTest::GetInstance()->current_test_info()->name();
  setting.near_bytes = near_tier ? uint64_t{1} << 20 : 0;
  setting.mount.use.process_local = true;
  setting.provider_faults = {};  // no simulated faults; the test injects real ones
  setting.core.guard = guard;
  setting.core.default_ttl_ms = default_ttl_ms;
  setting.workload.cold_files = 300;
  setting.workload.mutations_per_mille = 100;
  stress::StressConfig config;
  config.seed = seed_of_run();
  config.operations = 0;
  config.threads = 6;
  config.deadline = Deadline::in_ms(500'000);
  config.while_running = [&](Stack& stack) {
    run_workload_for(500);
    const double before = await_hit_rate(stack, 0.05);
    EXPECT_GT(before, 0.05) << "the hit rate is too low for a meaningful test";
    inject_fault(stack);
    if (!recovers) return;
    EXPECT_GT(await_hit_rate(stack, before / 2), before / 2) << "the hit rate did not recover";
  };
  stress::StressCounts counts;
  config.counts = &counts;
  running_counts = &counts;
  const auto report = stress::run_stress(setting, config);
  running_counts = nullptr;
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_TRUE(report->passed()) << report->text();
  fmt::print("  {}\n", report->text());
}

}  // namespace ragfs::redis_test

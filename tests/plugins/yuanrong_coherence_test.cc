// Checks for stale reads with a real openYuanrong worker while it is suspended, killed or full, or while the host
// process is killed.
#include <gtest/gtest.h>
#include <signal.h>

#include "ragfs/providers/plugin/engine_provider.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/engine_packages.h"
#include "tests/plugins/yuanrong_worker.h"
#include "tests/redis/outage_run.h"

namespace ragfs::engine_test {
namespace {

using redis_test::expect_recovery;
using redis_test::OutageRun;
using redis_test::repeated;
using redis_test::run_workload_for;
using stress::Stack;

class YuanrongCoherence : public ::testing::TestWithParam<bool> {
 protected:
  void SetUp() override {
    if (const std::string why = missing_plugin("yuanrong"); !why.empty()) GTEST_SKIP() << why;
    worker_ = std::make_unique<YuanrongWorker>();
    provider_ = connected_provider(worker_->config());
  }
  void run(const std::function<void(Stack&)>& inject_fault) {
    OutageRun{.provider = provider_,
              .near_tier = GetParam(),
              .inject_fault = inject_fault,
              .guard = redis_test::default_guard("yuanrong")}
        .run();
  }

  std::unique_ptr<YuanrongWorker> worker_;
  std::shared_ptr<CacheProvider> provider_;
};

TEST_P(YuanrongCoherence, WorkerIsSuspendedAndResumed) {
  run([&](Stack&) {
    for (int i = 0; i < repeated(2, 5); ++i) {
      worker_->pause();
      run_workload_for(600);  // longer than the timeout
      worker_->resume();
      run_workload_for(300);
    }
  });
}

TEST_P(YuanrongCoherence, WorkerIsKilledAndStartsEmpty_FULL) {
  const int times = repeated(1, 3);
  run([&](Stack& stack) {
    for (int i = 0; i < times; ++i) {
      expect_recovery(stack, [&] {
        worker_->kill();
        run_workload_for(100);
        worker_->start();
      });
    }
  });
}

TEST_P(YuanrongCoherence, HostIsKilled_FULL) {
  const int times = repeated(2, 5);
  run([&](Stack& stack) {
    for (int i = 0; i < times; ++i) {
      expect_recovery(stack, [&] { signal_host(*provider_, SIGKILL); });
    }
  });
}

// Unrelated values evict all cached objects.
TEST_P(YuanrongCoherence, WorkerIsFull_FULL) {
  run([&](Stack&) {
    const std::string value(1 << 20, 'x');
    int stored = 0;
    for (int i = 0; i < 80; ++i) {
      if (provider_->put(CacheKey("fill:" + std::to_string(i)), {"", value}, {}, Deadline::in_ms(1'000))) ++stored;
    }
    EXPECT_GT(stored, 0);
  });
}

INSTANTIATE_TEST_SUITE_P(Near_NOTSAN, YuanrongCoherence, ::testing::Bool(),
                         [](const auto& info) { return info.param ? "WithNearTier_FULL" : "WithoutNearTier"; });

}  // namespace
}  // namespace ragfs::engine_test

// The restart stress test (tools/stress/restarts.h) finds a stale read if entries of earlier runs are trusted.
// randomized_test.cc runs it with all rules enabled.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <unistd.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "tests/support/rules/rule_catalog.h"
#include "tests/support/seed.h"
#include "tools/stress/runner.h"

namespace ragfs::stress {
namespace {

TEST(RestartStressWithoutARule, SomeRunSeesAStaleRead_TSANFULL) {
  const RuleSwitch off(Rule::kEntryEpoch);
  StressConfig config;
  config.seed = kFixedSeed;
  config.operations = 1'000'000;  // an upper limit: the run stops at the first violation
  const Result<StressReport> report = run_stress(*find_setting("restarts"), config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_FALSE(report->passed()) << report->text();
  EXPECT_FALSE(report->outlines.empty()) << "the failing process reported no outline";
}

// Runs the restart stress test over `provider` and returns its error.
std::string error_over(std::function<Result<std::shared_ptr<CacheProvider>>()> provider,
                       int64_t hang_timeout_ms = 60'000) {
  StressSetting setting = *find_setting("restarts");
  setting.persistent->provider = [provider = std::move(provider)](const std::string&) { return provider(); };
  StressConfig config;
  config.hang_timeout_ms = hang_timeout_ms;
  const Result<StressReport> report = run_stress(setting, config);
  return report ? "none" : report.error().text();
}

TEST(RestartStress, ReportsTheProcessThatCrashedOrHung) {
  EXPECT_THAT(error_over([] { return fail(ErrorCode::unavailable, "no engine"); }), ::testing::HasSubstr("no engine"));
  const auto crashes = []() -> Result<std::shared_ptr<CacheProvider>> {
    (void)::kill(::getpid(), SIGTERM);
    return fail(ErrorCode::internal, "survived SIGTERM");
  };
  EXPECT_THAT(error_over(crashes), ::testing::HasSubstr("process 0 of seed 1 ended with -15"));
  const auto hangs = []() -> Result<std::shared_ptr<CacheProvider>> {
    (void)::pause();
    return fail(ErrorCode::internal, "pause() returned");
  };
  EXPECT_THAT(error_over(hangs, 300), ::testing::HasSubstr("process 0 of seed 1 made no progress for 300 ms"));
}

}  // namespace
}  // namespace ragfs::stress

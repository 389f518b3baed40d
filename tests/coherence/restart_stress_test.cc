// The restart stress test (tools/stress/restarts.h) finds a stale read when a recovery rule is disabled.
// randomized_test.cc runs it with all rules enabled.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <unistd.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "tests/coherence/seed.h"
#include "tests/mutants/mutants.h"
#include "tests/support/rules/rule_catalog.h"
#include "tools/stress/runner.h"

namespace ragfs::stress {
namespace {

class WithoutARule : public ::testing::TestWithParam<Rule> {};

TEST_P(WithoutARule, SomeRunSeesAStaleRead) {
  const RuleSwitch off(GetParam());
  StressConfig config;
  config.seed = fixed_seed();
  config.operations = 1'000'000;  // an upper limit: the run stops at the first violation
  const Result<StressReport> report = run_stress(*find_setting("restarts"), config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_FALSE(report->passed()) << "no violation without the rule: " << rule_info(GetParam()).sentence << "\n"
                                 << report->text();
  EXPECT_FALSE(report->outlines.empty()) << "the failing process reported no outline";
}

std::string name_of_disabled_rule(const ::testing::TestParamInfo<Rule>& info) {
  return std::string(rule_info(info.param).name);
}

std::vector<Rule> switchable(std::vector<Rule> rules) {
  std::erase_if(rules, [](Rule rule) { return !can_disable(rule_info(rule).name); });
  return rules;
}

INSTANTIATE_TEST_SUITE_P(RestartStress, WithoutARule,
                         ::testing::ValuesIn(switchable({Rule::kEpochOnHit, Rule::kMarkerNeeded,
                                                         Rule::kMarkerRecords})),
                         name_of_disabled_rule);

// These need many more restarts. Under a sanitizer they can take an hour, and reach no additional code.
#if !defined(RAGFS_SANITIZED)
INSTANTIATE_TEST_SUITE_P(Full, WithoutARule,
                         ::testing::ValuesIn(switchable({Rule::kColdActivation, Rule::kLastWriter, Rule::kMarkerMarks,
                                                         Rule::kMarkerClock, Rule::kMarkerPromise})),
                         name_of_disabled_rule);
#endif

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

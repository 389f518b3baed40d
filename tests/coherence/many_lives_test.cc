// The run of many lives (tools/stress/lives.h) must be able to fail: without a rule of restarts it finds a stale
// read. The run with all rules is one of the settings of randomized_test.cc.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <unistd.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "ragfs/cache/rules.h"
#include "tests/coherence/seed.h"
#include "tools/stress/runner.h"

namespace ragfs::stress {
namespace {

class WithoutARule : public ::testing::TestWithParam<Rule> {};

TEST_P(WithoutARule, SomeLifeSeesAWrongAnswer) {
  const RuleSwitch off(GetParam());
  StressConfig config;
  config.seed = fixed_seed();
  config.operations = 1'000'000;  // a bound: it ends with the first wrong answer
  const Result<StressReport> report = run_stress(*find_setting("restarts"), config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_FALSE(report->passed()) << "not needed any more? " << rule_info(GetParam()).sentence << "\n" << report->text();
  EXPECT_FALSE(report->outlines.empty()) << "the life that saw it told nothing";
}

std::string name_of_disabled_rule(const ::testing::TestParamInfo<Rule>& info) {
  return std::string(rule_info(info.param).name);
}

INSTANTIATE_TEST_SUITE_P(ManyLives, WithoutARule,
                         ::testing::Values(Rule::kEpochOnHit, Rule::kMarkerNeeded, Rule::kMarkerRecords),
                         name_of_disabled_rule);

// These need many more restarts. Under a sanitizer they can take an hour, and reach no additional code.
#if !defined(RAGFS_SANITIZED)
INSTANTIATE_TEST_SUITE_P(Full, WithoutARule,
                         ::testing::Values(Rule::kColdJoin, Rule::kWitness, Rule::kMarkerMarks, Rule::kMarkerClock,
                                           Rule::kMarkerPromise),
                         name_of_disabled_rule);
#endif

// A run whose lives start over `provider`; what is wrong with it.
std::string error_over(std::function<Result<std::shared_ptr<CacheProvider>>()> provider,
                       int64_t longest_silence_ms = 60'000) {
  StressSetting setting = *find_setting("restarts");
  setting.lasting->provider = [provider = std::move(provider)](const std::string&) { return provider(); };
  StressConfig config;
  config.longest_silence_ms = longest_silence_ms;
  const Result<StressReport> report = run_stress(setting, config);
  return report ? "none" : report.error().text();
}

TEST(ManyLives, ALifeThatBreaksOrHangsEndsTheRunWithItsName) {
  EXPECT_THAT(error_over([] { return fail(ErrorCode::unavailable, "no engine"); }), ::testing::HasSubstr("no engine"));
  const auto breaks = []() -> Result<std::shared_ptr<CacheProvider>> {
    (void)::kill(::getpid(), SIGTERM);
    return fail(ErrorCode::internal, "lived on");
  };
  EXPECT_THAT(error_over(breaks), ::testing::HasSubstr("life 0 of seed 1 ended with -15"));
  const auto hangs = []() -> Result<std::shared_ptr<CacheProvider>> {
    (void)::pause();
    return fail(ErrorCode::internal, "went on");
  };
  EXPECT_THAT(error_over(hangs, 300), ::testing::HasSubstr("life 0 of seed 1 has done nothing for 300 ms"));
}

}  // namespace
}  // namespace ragfs::stress

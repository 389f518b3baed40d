// The property on the real code: threads mutate and read through the cache over a provider and a backend that lose,
// delay, fail and late-land calls; every answer must be what the backend held while the call ran. Two settings restart
// repeatedly, cleanly or by kill -9. A failure prints its seed, which RAGFS_STRESS_SEED repeats, and a short script
// that reproduces it, if one is found.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <ostream>
#include <string>
#include <vector>

#include "ragfs/cache/rules.h"
#include "tests/coherence/seed.h"
#include "tools/stress/runner.h"
#include "tools/stress/script_search.h"

namespace ragfs::stress {

void PrintTo(const StressSetting& setting, std::ostream* out) { *out << setting.name; }

namespace {

constexpr int64_t kSearch_ms = 60'000;

uint64_t operations_per_setting() {
  const bool sanitized = std::getenv("RAGFS_TEST_SANITIZER") != nullptr;
  const bool full = std::getenv("RAGFS_TEST_FULL") != nullptr;
  const uint64_t total = sanitized ? (full ? 1'000'000 : 100'000) : (full ? 10'000'000 : 150'000);
  return total / standard_settings().size();
}

std::string script_of(const StressReport& report) {
  return search_outlines(report.outlines, report.seed, Deadline::in_ms(kSearch_ms)).value().text();
}

class RandomizedCoherence : public ::testing::TestWithParam<StressSetting> {};

TEST_P(RandomizedCoherence, EveryAnswerIsWhatTheBackendHeld) {
  StressConfig config;
  config.seed = seed_of_run();
  config.operations = operations_per_setting();
  const Result<StressReport> report = run_stress(GetParam(), config);
  ASSERT_TRUE(report) << report.error().text();
  RecordProperty("seed", std::to_string(config.seed));
  EXPECT_TRUE(report->passed()) << report->text();
  if (!report->passed()) ADD_FAILURE() << script_of(*report);
  EXPECT_GT(report->hits, report->operations / 20)
      << report->text() << ": the cache hardly answers, so little is tested";
  if (GetParam().provider_faults.sum() > 0) {
    EXPECT_GT(report->provider_faults, report->operations / 100) << report->text();
    EXPECT_GT(report->landed_late, 0U) << report->text();
  }
  if (GetParam().lasting) {
    EXPECT_GT(report->lives.warm, 0U) << report->text();
    EXPECT_GT(report->lives.killed, 0U) << report->text();
    const bool any_late = GetParam().provider_faults.land_late > 0;
    EXPECT_EQ(report->lives.landed_from_before > 0, any_late) << report->text();
  }
  if (GetParam().domain.prefetch.enabled) {
    EXPECT_GT(report->read_ahead, report->operations / 1'000) << report->text();
  }
  fmt::print("{}\n", report->text());
}

INSTANTIATE_TEST_SUITE_P(AllSettings, RandomizedCoherence, ::testing::ValuesIn(standard_settings()),
                         [](const auto& info) {
                           std::string name = info.param.name;
                           std::ranges::replace(name, '-', '_');
                           return name;
                         });

struct WithoutRule {
  Rule rule;
  const char* setting;  // in which threads meet it soon
};

void PrintTo(const WithoutRule& without, std::ostream* out) { *out << rule_info(without.rule).name; }

class RandomizedCoherenceWithoutARule : public ::testing::TestWithParam<WithoutRule> {};

// scripts_test.cc takes out the other rules: how threads must meet for them is too rare to wait for.
TEST_P(RandomizedCoherenceWithoutARule, EndsWithAWrongAnswerThatAFewStepsTell) {
  const RuleSwitch off(GetParam().rule);
  StressConfig config;
  config.seed = fixed_seed();
  config.operations = 1'000'000;  // a bound: it ends with the first wrong answer
  const Result<StressReport> report = run_stress(*find_setting(GetParam().setting), config);
  ASSERT_TRUE(report) << report.error().text();
  ASSERT_FALSE(report->passed()) << report->text();
  ASSERT_FALSE(report->outlines.empty()) << report->text();
  // The budget counts scripts, not time, so that it does not depend on the machine's load.
  const auto search =
      search_scripts({.seed = config.seed, .scripts = 100'000, .known = report->outlines, .only_known = true});
  ASSERT_TRUE(search && search->found) << report->text();
  EXPECT_LE(search->found->script.steps(), 6U) << search->text();
  fmt::print("after {} operations; {} scripts\n{}\n", report->operations, search->told, search->text());
}

std::string name_of_rule_case(const ::testing::TestParamInfo<WithoutRule>& info) {
  return std::string(rule_info(info.param.rule).name);
}

INSTANTIATE_TEST_SUITE_P(SomeRules, RandomizedCoherenceWithoutARule,
                         ::testing::Values(WithoutRule{Rule::kStampCheck, "embedded"},
                                           WithoutRule{Rule::kNearErase, "near-tier"}),
                         name_of_rule_case);

// These searches are longer, and reach no additional code that a sanitizer could check.
#if !defined(RAGFS_SANITIZED)
std::vector<WithoutRule> rules_with_long_searches() {
  std::vector<WithoutRule> rules;
  for (const Rule rule : {Rule::kRunningMark, Rule::kSubtreeCheck, Rule::kParentListing, Rule::kSecondErase,
                          Rule::kRecordBeforeUnmark, Rule::kClockAfterBackend, Rule::kFailedMutationRecords}) {
    rules.push_back({rule, "embedded"});
  }
  for (const Rule rule : {Rule::kEpochOnHit, Rule::kMarkerRecords}) rules.push_back({rule, "restarts"});
  return rules;
}

INSTANTIATE_TEST_SUITE_P(Full, RandomizedCoherenceWithoutARule, ::testing::ValuesIn(rules_with_long_searches()),
                         name_of_rule_case);
#endif

}  // namespace
}  // namespace ragfs::stress

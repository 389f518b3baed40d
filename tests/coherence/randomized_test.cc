// The stress test (tools/stress) over all standard settings. Threads read and mutate through the cache while the
// provider and the backend fail, delay and lose calls. Every result must match a state that the backend had during the
// call.
//
// A failure prints its seed, for RAGFS_STRESS_SEED, and a short script that reproduces it, if the search finds one.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <ostream>
#include <set>
#include <string>
#include <vector>

#include "tests/mutants/mutants.h"
#include "tests/support/rules/rule_catalog.h"
#include "tests/support/seed.h"
#include "tools/stress/runner.h"
#include "tools/stress/script_search.h"

namespace ragfs::stress {

void PrintTo(const StressSetting& setting, std::ostream* out) { *out << setting.name; }

namespace {

constexpr int64_t kSearchMs = 60'000;

uint64_t operations_per_setting() {
  const bool sanitized = std::getenv("RAGFS_TEST_SANITIZER") != nullptr;
  const bool full = std::getenv("RAGFS_TEST_FULL") != nullptr;
  const uint64_t total = sanitized ? (full ? 1'000'000 : 100'000) : (full ? 10'000'000 : 150'000);
  return total / standard_settings().size();
}

std::string script_of(const StressReport& report) {
  return search_outlines(report.outlines, report.seed, Deadline::in_ms(kSearchMs)).value().text();
}

class RandomizedCoherence : public ::testing::TestWithParam<StressSetting> {};

TEST_P(RandomizedCoherence, EveryResultMatchesTheBackend_SLOW) {
  StressConfig config;
  config.seed = seed_of_run();
  config.operations = operations_per_setting();
  const Result<StressReport> report = run_stress(GetParam(), config);
  ASSERT_TRUE(report) << report.error().text();
  RecordProperty("seed", std::to_string(config.seed));
  EXPECT_TRUE(report->passed()) << report->text();
  if (!report->passed()) ADD_FAILURE() << script_of(*report);
  EXPECT_GT(report->hits, report->operations / 20) << report->text() << ": too few hits for a meaningful test";
  if (GetParam().provider_faults.error_rate() > 0) {
    EXPECT_GT(report->provider_faults, report->operations / 100) << report->text();
    EXPECT_GT(report->delayed_writes, 0U) << report->text();
  }
  if (GetParam().persistent) {
    EXPECT_GT(report->restarts.killed, 0U) << report->text();
    const bool any_late = GetParam().provider_faults.delay_write > 0;
    EXPECT_EQ(report->restarts.delayed_across_restarts > 0, any_late) << report->text();
  }
  if (GetParam().core.prefetch.enabled) {
    EXPECT_GT(report->prefetched, report->operations / 1'000) << report->text();
  }
  fmt::print("{}\n", report->text());
}

// Many settings run the same code, so CI runs only a few under ThreadSanitizer.
std::string name_with_tags(const ::testing::TestParamInfo<StressSetting>& info) {
  static const std::set<std::string> kSanitized = {"abandoned-calls", "embedded-disk", "prefetching-near-tier",
                                                   "restarts", "three-nodes"};
  std::string name = info.param.name;
  if (name == "abandoned-calls") name += "_INTEGRATION";
  if (!kSanitized.contains(info.param.name)) name += "_TSANFULL";
  std::ranges::replace(name, '-', '_');
  return name;
}

INSTANTIATE_TEST_SUITE_P(AllSettings, RandomizedCoherence, ::testing::ValuesIn(standard_settings()), name_with_tags);

struct WithoutRule {
  Rule rule;
  const char* setting;  // a setting that exposes the bug quickly
};

void PrintTo(const WithoutRule& without, std::ostream* out) { *out << rule_info(without.rule).name; }

class RandomizedCoherenceWithoutARule : public ::testing::TestWithParam<WithoutRule> {};

// The other rules need interleavings that are too rare for this test; scripts_test.cc covers them.
TEST_P(RandomizedCoherenceWithoutARule, FindsAViolationAndAShortScript_SLOW_TSANFULL) {
  const RuleSwitch off(GetParam().rule);
  StressConfig config;
  config.seed = kFixedSeed;
  config.operations = 1'000'000;  // an upper limit: the run stops at the first violation
  const Result<StressReport> report = run_stress(*find_setting(GetParam().setting), config);
  ASSERT_TRUE(report) << report.error().text();
  ASSERT_FALSE(report->passed()) << report->text();
  ASSERT_FALSE(report->outlines.empty()) << report->text();
  // The budget counts scripts, not time, so that it does not depend on the machine's load.
  const auto search =
      search_scripts({.seed = config.seed, .max_scripts = 100'000, .corpus = report->outlines, .corpus_only = true});
  ASSERT_TRUE(search && search->found) << report->text();
  EXPECT_LE(search->found->script.steps(), 6U) << search->text();
  fmt::print("after {} operations; {} scripts\n{}\n", report->operations, search->scripts_run, search->text());
}

std::string name_of_rule_case(const ::testing::TestParamInfo<WithoutRule>& info) {
  return std::string(rule_info(info.param.rule).name);
}

INSTANTIATE_TEST_SUITE_P(SomeRules, RandomizedCoherenceWithoutARule,
                         ::testing::Values(WithoutRule{Rule::kStampCheck, "embedded"},
                                           WithoutRule{Rule::kReadLease, "three-nodes"}),
                         name_of_rule_case);

// These searches are longer, and reach no additional code that a sanitizer could check.
#if !defined(RAGFS_SANITIZED)
std::vector<WithoutRule> rules_with_long_searches() {
  std::vector<WithoutRule> rules;
  for (const Rule rule :
       {Rule::kBypassOpenIntent, Rule::kSubtreeCheck, Rule::kParentListing, Rule::kFailedMutationCommits}) {
    rules.push_back({rule, "embedded"});
  }
  std::erase_if(rules, [](const WithoutRule& without) { return !can_disable(rule_info(without.rule).name); });
  return rules;
}

INSTANTIATE_TEST_SUITE_P(MoreRules_FULL, RandomizedCoherenceWithoutARule,
                         ::testing::ValuesIn(rules_with_long_searches()), name_of_rule_case);
#endif

}  // namespace
}  // namespace ragfs::stress

// Model-checks the coherence protocol: each scenario with all rules, and each rule disabled (docs/model.md).
//
// Each test prints the row that docs/model.md must contain. RAGFS_MODEL_TRACE=1 also prints the traces of expected
// stale reads, and RAGFS_TEST_FULL=1 selects the larger bounds. Under a sanitizer, searches stop early.
#include <cstdlib>
#include <fstream>
#include <set>
#include <string>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "tests/model/experiments.h"
#include "tests/model/scenario.h"
#include "tests/model/search.h"
#include "tests/support/build_paths.h"
#include "tests/support/rules/rule_catalog.h"

namespace ragfs::model {
namespace {

bool is_set(const char* name) {
  const char* value = std::getenv(name);
  return value != nullptr && *value != '\0' && std::string_view(value) != "0";
}

bool full() { return is_set("RAGFS_TEST_FULL"); }
bool sanitized() { return is_set("RAGFS_TEST_SANITIZER"); }

uint64_t max_states() { return sanitized() ? 20'000 : full() ? 60'000'000 : 10'000'000; }

std::string format_trace(const SearchResult& result) {
  std::string text;
  for (size_t i = 0; i < result.trace.size(); ++i) text += fmt::format("  {:>2}  {}\n", i, result.trace[i]);
  return text;
}

const std::string& model_doc() {
  static const std::string text = [] {
    std::ifstream in(source_file("docs/model.md"));
    return std::string(std::istreambuf_iterator<char>(in), {});
  }();
  return text;
}

void check_doc_row(const std::string& row, const SearchResult& result) {
  fmt::print("{}  {} states, depth {}, {:.1f} s\n", row, result.states, result.depth, result.seconds);
  if (sanitized()) return;  // the search may have ended early
  EXPECT_NE(model_doc().find(row + "\n"), std::string::npos) << "docs/model.md needs the row\n" << row;
}

class ExplorerScenario : public testing::TestWithParam<std::string_view> {};

TEST_P(ExplorerScenario, NoReadIsStale) {
  const Scenario scenario = find_scenario(GetParam(), full());
  const SearchResult result = explore(scenario, RuleSet::as_designed(), max_states());
  if (full()) {
    fmt::print("{} (full): {} states, depth {}, {:.1f} s\n", scenario.name, result.states, result.depth,
               result.seconds);
  } else {
    check_doc_row(row(scenario, result), result);
  }
  EXPECT_NE(result.verdict, Verdict::kStale) << format_trace(result);
  if (!sanitized()) {
    EXPECT_EQ(result.verdict, Verdict::kSafe) << "the state limit was reached";
  }
}

std::vector<std::string_view> scenario_names() {
  std::vector<std::string_view> names;
  for (const Scenario& scenario : scenarios(false)) names.push_back(scenario.name);
  return names;
}

INSTANTIATE_TEST_SUITE_P(Explorer, ExplorerScenario, testing::ValuesIn(scenario_names()),
                         [](const auto& info) { return std::string(info.param); });

class ExplorerRule : public testing::TestWithParam<Experiment> {};

TEST_P(ExplorerRule, HasExpectedVerdictWhenDisabled) {
  const Experiment& experiment = GetParam();
  const RuleSet rules = rules_for(experiment);
  const SearchResult result = explore(scenario_for(experiment), rules, max_states());
  check_doc_row(row(experiment, result), result);
  if (is_set("RAGFS_MODEL_TRACE")) fmt::print("{}", format_trace(result));
  EXPECT_TRUE(rules.was_queried(experiment.rule)) << "the model never queries the rule";
  if (sanitized() && result.verdict == Verdict::kLimitReached) return;
  EXPECT_EQ(verdict_name(result.verdict), verdict_name(experiment.expected)) << format_trace(result);
}

std::string experiment_name(const testing::TestParamInfo<Experiment>& info) {
  return fmt::format("{}_{}{}", rule_info(info.param.rule).name, info.param.scenario,
                     info.param.read_after_write ? "_read_after_write" : "");
}

INSTANTIATE_TEST_SUITE_P(Explorer, ExplorerRule, testing::ValuesIn(experiments().begin(), experiments().end()),
                         experiment_name);

TEST(Explorer, EveryModelledRuleHasAnExperiment) {
  std::set<Rule> covered;
  for (const Experiment& experiment : experiments()) covered.insert(experiment.rule);
  for (const RuleInfo& info : rules()) {
    if (!is_modelled(info.rule)) continue;
    EXPECT_TRUE(covered.contains(info.rule)) << info.name << ": add it to the model and to tests/model/experiments.cc";
    EXPECT_NE(model_doc().find(fmt::format("`{}`", info.name)), std::string::npos)
        << info.name << " is not in docs/model.md";
  }
}

// The design lists the rules that are not needed for safety. Disabling any other rule must produce a stale read.
TEST(Explorer, OnlyOptionalRulesAreSafeToDisable) {
  const std::set<Rule> optional_rules{Rule::kFillCheck, Rule::kFollowerRecheck, Rule::kFreshRunId};
  std::set<Rule> stale;
  std::set<Rule> safe;
  for (const Experiment& experiment : experiments()) {
    if (experiment.expected == Verdict::kStale) stale.insert(experiment.rule);
    if (experiment.expected == Verdict::kSafe && !experiment.read_after_write) safe.insert(experiment.rule);
  }
  EXPECT_EQ(safe, optional_rules);
  for (const RuleInfo& info : rules()) {
    if (!is_modelled(info.rule)) continue;
    EXPECT_NE(stale.contains(info.rule), optional_rules.contains(info.rule)) << info.name;
  }
}

TEST(Explorer, DescribesEachStepOfTheTrace) {
  const Scenario scenario = find_scenario("one_path", false);
  const SearchResult result = explore(scenario, RuleSet::as_designed().without(Rule::kStampCheck), max_states());
  ASSERT_EQ(result.verdict, Verdict::kStale);
  ASSERT_EQ(result.trace.size(), result.depth + 1);
  EXPECT_NE(result.trace.back().find("hit, delivers v0"), std::string::npos) << result.trace.back();
  for (const std::string& step : result.trace) EXPECT_FALSE(step.empty());
}

TEST(Explorer, StopsAtStateLimit) {
  const SearchResult result = explore(find_scenario("one_path", false), RuleSet::as_designed(), 1'000);
  EXPECT_EQ(result.verdict, Verdict::kLimitReached);
  EXPECT_GT(result.states, 1'000U);
}

}  // namespace
}  // namespace ragfs::model

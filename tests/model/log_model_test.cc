// Model-checks the invalidation-log protocol: each scenario with all rules, and each rule disabled.
//
// Tables in docs/ must show the results. RAGFS_MODEL_TRACE=1 prints the traces of expected
// stale reads. Under a sanitizer, searches stop early.
#include "tests/model/log_model.h"

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <string>

#include <gtest/gtest.h>

#include "tests/support/build_paths.h"
#include "tests/support/rules/rule_catalog.h"

namespace ragfs::model::multi_writer {

// For GoogleTest.
void PrintTo(const Scenario& scenario, std::ostream* out) { *out << scenario.name; }
void PrintTo(const Experiment& experiment, std::ostream* out) { *out << rule_info(experiment.rule).name; }

namespace {

uint64_t state_limit() { return std::getenv("RAGFS_TEST_SANITIZER") != nullptr ? 20'000 : 60'000'000; }
bool stopped_early(const SearchResult& result) {
  return result.verdict == Verdict::kLimitReached && std::getenv("RAGFS_TEST_SANITIZER") != nullptr;
}

std::string trace_text(const SearchResult& result) {
  std::string text;
  for (size_t i = 0; i < result.trace.size(); ++i) text += fmt::format("  {:>2}  {}\n", i, result.trace[i]);
  return text;
}

void expect_row(std::string_view name, const std::string& ending) {
  const std::string start = fmt::format("| `{}` |", name);
  std::ifstream page(source_file("tests/model/README.md"));
  for (std::string line; std::getline(page, line);) {
    if (line.starts_with(start) && line.ends_with(ending)) return;
  }
  ADD_FAILURE() << "tests/model/README.md needs the row\n" << start << " ... " << ending;
}

std::vector<Scenario> scenarios_of_level(bool full) {
  std::vector<Scenario> selected;
  for (const Scenario& scenario : scenarios()) {
    if (scenario.full == full) selected.push_back(scenario);
  }
  return selected;
}

constexpr auto kByName = [](const auto& info) { return testing::PrintToString(info.param); };

class LogScenario : public testing::TestWithParam<Scenario> {};

TEST_P(LogScenario, ServesFromTheCacheAndIsNeverStale) {
  const Scenario& scenario = GetParam();
  LogModel model(scenario, std::nullopt);
  const SearchResult result = BreadthFirstSearch(model).run(state_limit());
  if (stopped_early(result)) return;
  ASSERT_EQ(result.verdict, Verdict::kSafe) << trace_text(result);
  EXPECT_EQ(model.served() & scenario.must_serve, scenario.must_serve) << "the cache is bypassed";
  expect_row(scenario.name, fmt::format("| {} |", result.states));
}

INSTANTIATE_TEST_SUITE_P(Quick, LogScenario, testing::ValuesIn(scenarios_of_level(false)), kByName);
INSTANTIATE_TEST_SUITE_P(Large_FULL, LogScenario, testing::ValuesIn(scenarios_of_level(true)), kByName);

class LogRule : public testing::TestWithParam<Experiment> {};

TEST_P(LogRule, IsNeeded) {
  const Experiment& experiment = GetParam();
  LogModel model(find_scenario(experiment.scenario), experiment.rule);
  const SearchResult result = BreadthFirstSearch(model).run(state_limit());
  if (stopped_early(result)) return;
  ASSERT_EQ(result.verdict, Verdict::kStale);
  if (std::getenv("RAGFS_MODEL_TRACE") != nullptr) fmt::print("{}", trace_text(result));
  expect_row(rule_info(experiment.rule).name, fmt::format("| {} | {} |", experiment.scenario, result.depth));
}

INSTANTIATE_TEST_SUITE_P(Quick, LogRule, testing::ValuesIn(experiments().begin(), experiments().end()), kByName);

TEST(LogRules, EachHasAnExperiment) {
  ASSERT_EQ(std::ssize(experiments()), std::ranges::count_if(rules(), is_modelled, &RuleInfo::rule));
  for (size_t i = 0; i < experiments().size(); ++i) EXPECT_EQ(experiments()[i].rule, static_cast<Rule>(i));
}

}  // namespace
}  // namespace ragfs::model::multi_writer

// Runs the scenario of each coherence rule (rule_scenarios.h): it must pass with the rule and read stale data without
// it. Also checks that every rule has a scenario or a script.
#if defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"  // a false warning in GCC 12's <regex> with sanitizers
#endif

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <regex>
#include <set>

#include "tests/coherence/rule_scenarios.h"
#include "tests/mutants/mutants.h"
#include "tests/support/build_paths.h"
#include "tests/support/rules/rule_catalog.h"

namespace ragfs {

void PrintTo(const RuleScenario& scenario, std::ostream* out) { *out << rule_info(scenario.rule).name; }

namespace {

// Only the model can disable these rules. A node has no timer for intents, and the IDs of a Redis log are checked by
// its script, which tests/redis runs on real servers.
constexpr std::array kWithoutSwitch{Rule::kExpiryInLog, Rule::kLogId, Rule::kLogIncarnation};

std::vector<RuleScenario> all_rule_scenarios() {
  std::vector<RuleScenario> all = cache_rule_scenarios();
  std::ranges::move(node_rule_scenarios(), std::back_inserter(all));
  return all;
}

class RuleSwitchTest : public ::testing::TestWithParam<RuleScenario> {};

TEST_P(RuleSwitchTest, IsStaleOnlyWithoutTheRule) {
  const RuleInfo& info = rule_info(GetParam().rule);
  EXPECT_FALSE(GetParam().is_stale()) << "with the rule: " << info.sentence;
  if (!can_disable(info.name)) return;
  const RuleSwitch off(GetParam().rule);
  EXPECT_TRUE(GetParam().is_stale()) << "no stale result without the rule: " << info.sentence;
}

INSTANTIATE_TEST_SUITE_P(AllRules, RuleSwitchTest, ::testing::ValuesIn(all_rule_scenarios()),
                         ::testing::PrintToStringParamName());

// The enumerators that the product and the mutant patches pass to rule_enabled().
std::set<std::string> consulted_rules() {
  std::set<std::string> names;
  const std::regex pattern(R"(Rule::(k\w+))");
  for (const char* folder : {"ragfs", "tests/mutants"}) {
    for (const auto& file : std::filesystem::recursive_directory_iterator(source_file(folder))) {
      const std::string name = file.path().filename().string();
      const bool is_code = name.ends_with(".cc") || name.ends_with(".h") || name.ends_with(".patch");
      if (!is_code || name == "rules.h" || name.ends_with("_test.cc")) continue;
      std::ifstream stream(file.path());
      for (std::string line; std::getline(stream, line);) {
        if (!line.contains("rule_enabled(")) continue;
        for (std::sregex_iterator at(line.begin(), line.end(), pattern), end; at != end; ++at) names.insert((*at)[1]);
      }
    }
  }
  return names;
}

// Converts "stamp_check" to "kStampCheck".
std::string enumerator_of(Rule rule) {
  std::string name = "k";
  bool upper = true;
  for (const char c : rule_info(rule).name) {
    if (c == '_') {
      upper = true;
      continue;
    }
    name += upper ? static_cast<char>(std::toupper(static_cast<unsigned char>(c))) : c;
    upper = false;
  }
  return name;
}

TEST(RuleCoverage, EveryRuleHasAScenarioOrAScript) {
  const std::set<std::string> consulted = consulted_rules();
  const std::vector<RuleScenario> scenarios = all_rule_scenarios();
  for (const RuleInfo& info : rules()) {
    const bool has_switch = std::ranges::count(kWithoutSwitch, info.rule) == 0;
    const bool has_scenario = std::ranges::count(scenarios, info.rule, &RuleScenario::rule) > 0;
    const bool has_script =
        std::filesystem::exists(source_file("tests/coherence/scripts/" + std::string(info.name) + ".script"));
    EXPECT_EQ(has_scenario || has_script, has_switch) << info.name;
    EXPECT_EQ(consulted.contains(enumerator_of(info.rule)), has_switch) << info.name;
  }
}

}  // namespace
}  // namespace ragfs

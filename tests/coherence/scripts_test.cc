// Deterministic scripts over the real cache (tools/stress/script.h). A script in scripts/ fails only if its rule is
// disabled. A random search for scripts must find no violation with all rules, and one for each disabled rule.
// RAGFS_STRESS_SEED repeats a search.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <optional>
#include <sstream>

#include "tests/mutants/mutants.h"
#include "tests/support/build_paths.h"
#include "tests/support/rules/rule_catalog.h"
#include "tests/support/seed.h"
#include "tools/stress/script_search.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kScriptsPerSeed = 60;
constexpr uint64_t kScriptsToFindARule = 20'000;
constexpr size_t kMaxSteps = 10;  // of a minimized script

// For these rules, a search that starts from the other rules' scripts finds a violation within a few hundred attempts.
// The remaining rules need rare races, so their search starts from their own script.
constexpr std::array kFoundFromOthers{Rule::kBypassOpenIntent,   Rule::kCreatedAncestors,  Rule::kFailedMutationCommits,
                                      Rule::kGrandparentListing, Rule::kJoinChecksRecords, Rule::kParentListing,
                                      Rule::kRevalidate,         Rule::kStampCheck,        Rule::kSubtreeCheck};

struct NamedScript {
  std::string name;  // of the rule
  std::string text;
};

void PrintTo(const NamedScript& known, std::ostream* out) { *out << known.name; }

std::vector<NamedScript> read_scripts(const char* directory) {
  std::vector<NamedScript> all;
  for (const auto& file : std::filesystem::directory_iterator(source_file(directory))) {
    std::stringstream text;
    text << std::ifstream(file.path()).rdbuf();
    all.push_back({file.path().stem(), text.str()});
  }
  std::ranges::sort(all, {}, &NamedScript::name);
  return all;
}

const std::vector<NamedScript>& known_scripts() {
  static const std::vector<NamedScript> all = read_scripts("tests/coherence/scripts");
  return all;
}

std::vector<Script> parsed_scripts() {
  std::vector<Script> all;
  for (const NamedScript& known : known_scripts()) all.push_back(Script::parse(known.text).value());
  return all;
}

std::string violation_in(const Script& script) {
  const Result<SimulationReport> report = simulate(script);
  if (!report) return report.error().text();
  return report->violation ? report->violation->text() : "";
}

class RuleScript : public ::testing::TestWithParam<NamedScript> {};

TEST_P(RuleScript, FailsOnlyWithoutTheRule) {
  const std::optional<Rule> rule = find_rule(GetParam().name);
  ASSERT_TRUE(rule) << "there is no such rule";
  const Result<Script> script = Script::parse(GetParam().text);
  ASSERT_TRUE(script) << script.error().text();
  EXPECT_EQ(violation_in(*script), "");
  if (!can_disable(GetParam().name)) return;
  const RuleSwitch off(*rule);
  EXPECT_NE(violation_in(*script), "") << "no violation without the rule: " << rule_info(*rule).sentence;
}

INSTANTIATE_TEST_SUITE_P(AllRules, RuleScript, ::testing::ValuesIn(known_scripts()),
                         [](const auto& info) { return info.param.name; });

TEST(Scripts, RoundTripThroughText) {
  for (const Script& script : parsed_scripts()) {
    EXPECT_EQ(Script::parse(script.text()).value().text(), script.text());
  }
}

TEST(Scripts, ParseErrorNamesTheLine) {
  const Result<Script> script = Script::parse("with seed 1\nrun\nthread\n  read /nowhere 1\n");
  ASSERT_FALSE(script);
  EXPECT_NE(script.error().message.find("line 4"), std::string::npos) << script.error().message;
  EXPECT_FALSE(Script::parse("with wings\n"));
  EXPECT_FALSE(Script::parse(""));
}

TEST(Scripts, AreDeterministic_TSANFULL) {
  for (const Script& script : parsed_scripts()) {
    const SimulationReport first = simulate(script).value();
    const SimulationReport second = simulate(script).value();
    EXPECT_EQ(first.trace, second.trace) << script.text();
    EXPECT_EQ(first.switches, second.switches) << script.text();
  }
}

// Scripts that once produced a stale read, and races with provider faults and restarts.
TEST(Scripts, RegressionsPass) {
  for (const NamedScript& known : read_scripts("tests/coherence/regressions")) {
    EXPECT_EQ(violation_in(Script::parse(known.text).value()), "") << known.name;
  }
}

// One short search for each of RAGFS_STRESS_SEEDS consecutive seeds.
TEST(RandomScripts, FindNothingFromManySeeds_SEEDED_TSANFULL) {
  uint64_t seeds =
      std::getenv("RAGFS_TEST_FULL") != nullptr && std::getenv("RAGFS_TEST_SANITIZER") == nullptr ? 2'000 : 5;
  if (const char* given = std::getenv("RAGFS_STRESS_SEEDS")) seeds = std::strtoull(given, nullptr, 10);
  SearchConfig config;
  config.seed = seed_of_run();
  config.max_scripts = kScriptsPerSeed;
  config.corpus = parsed_scripts();
  for (const NamedScript& known : read_scripts("tests/coherence/regressions")) {
    config.corpus.push_back(Script::parse(known.text).value());
  }
  uint64_t scripts = 0;
  for (uint64_t i = 0; i < seeds; ++i, ++config.seed) {
    const Result<SearchReport> report = search_scripts(config);
    ASSERT_TRUE(report) << report.error().text();
    EXPECT_FALSE(report->found) << "RAGFS_STRESS_SEED=" << config.seed << "\n" << report->text();
    scripts += report->scripts_run;
  }
  EXPECT_GE(scripts, seeds);
  fmt::print("{} seeds, {} scripts\n", seeds, scripts);
}

TEST(RandomScripts, FindNothingWhileAllRulesHold_TSANFULL) {
  SearchConfig config;
  config.seed = seed_of_run();
  const bool sanitized = std::getenv("RAGFS_TEST_SANITIZER") != nullptr;
  const bool full = std::getenv("RAGFS_TEST_FULL") != nullptr;
  config.max_scripts = sanitized ? (full ? 20'000 : 250) : (full ? 240'000 : 600);
  config.corpus = parsed_scripts();
  const Result<SearchReport> report = search_scripts(config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_FALSE(report->found) << report->text();
  EXPECT_GT(report->scripts_run, 0U);
  fmt::print("{} scripts run\n", report->scripts_run);
}

class RandomScriptsWithoutARule : public ::testing::TestWithParam<NamedScript> {};

TEST_P(RandomScriptsWithoutARule, FindAViolationAndMinimizeIt_TSANFULL) {
  const Rule rule = *find_rule(GetParam().name);
  std::optional<RuleSwitch> off(rule);
  SearchConfig config;
  config.seed = kFixedSeed;
  config.max_scripts = kScriptsToFindARule;
  const bool long_search = std::getenv("RAGFS_TEST_FULL") != nullptr && std::getenv("RAGFS_TEST_SANITIZER") == nullptr;
  const bool from_others = long_search && std::ranges::count(kFoundFromOthers, rule) > 0;
  for (const NamedScript& known : known_scripts()) {
    const bool is_own = known.name == GetParam().name;
    if (is_own != from_others) config.corpus.push_back(Script::parse(known.text).value());
  }
  const Result<SearchReport> report = search_scripts(config);
  ASSERT_TRUE(report) << report.error().text();
  ASSERT_TRUE(report->found) << "nothing in " << report->scripts_run << " scripts";
  EXPECT_LE(report->found->script.steps(), kMaxSteps) << report->text();
  off.reset();
  EXPECT_EQ(violation_in(report->found->script), "") << "the script also fails with the rule: " << report->text();
  fmt::print("after {} scripts; {} steps, {} of them needed\n", report->scripts_run, report->steps_before_shrinking,
             report->found->script.steps());
}

std::vector<NamedScript> scripts_of_switchable_rules() {
  std::vector<NamedScript> scripts = known_scripts();
  std::erase_if(scripts, [](const NamedScript& known) { return !can_disable(known.name); });
  return scripts;
}

INSTANTIATE_TEST_SUITE_P(AllRules, RandomScriptsWithoutARule, ::testing::ValuesIn(scripts_of_switchable_rules()),
                         [](const auto& info) { return info.param.name; });

}  // namespace
}  // namespace ragfs::stress

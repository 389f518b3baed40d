// Scripts over the real cache (tools/stress/script.h): one for each rule of the protocol, told with the rule and
// without it; and a search that draws new ones, which finds nothing while all rules hold, and every rule that is taken
// out. RAGFS_STRESS_SEED repeats a search.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <optional>
#include <sstream>

#include "ragfs/base/testing_places.h"
#include "ragfs/cache/rules.h"
#include "tests/coherence/seed.h"
#include "tools/stress/script_search.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kScriptsPerSeed = 60;
constexpr uint64_t kScriptsToFindARule = 20'000;
constexpr size_t kMostSteps = 10;  // of what is found, made short

// Not needed (docs/model.md), or told by links, which these files have none of.
constexpr std::array kWithoutScript{Rule::kFillCheck, Rule::kFreshPointerLife, Rule::kFollowerRecheck,
                                    Rule::kStatPlainEntries};

// What a search finds without them within some hundred scripts. The others are races of three or four steps that must
// all meet: there it begins with the script of the rule.
constexpr std::array kFoundFromOthers{
    Rule::kClockAfterBackend, Rule::kCreatedAncestors,     Rule::kDropOnlyUnmarked,
    Rule::kEpochOnHit,        Rule::kEpochOnIncarnation,   Rule::kFailedMutationRecords,
    Rule::kFlightRecords,     Rule::kGrandparentListing,   Rule::kMutationLockHeld,
    Rule::kNearErase,         Rule::kNegativeTrueNotFound, Rule::kNoJoinWhileRunning,
    Rule::kParentListing,     Rule::kRecordBeforeUnmark,   Rule::kRecordsSurviveFailedErase,
    Rule::kRevalidate,        Rule::kRunningMark,          Rule::kSecondErase,
    Rule::kStampCheck,        Rule::kStatListingRecord,    Rule::kSubtreeCheck,
    Rule::kUnknownPutMarks,   Rule::kVersionBeforeBytes,   Rule::kWitness,
    Rule::kWitnessOrder};

struct Known {
  std::string name;  // of the rule
  std::string text;
};

void PrintTo(const Known& known, std::ostream* out) { *out << known.name; }

std::vector<Known> read_scripts(const char* directory) {
  std::vector<Known> all;
  for (const auto& file : std::filesystem::directory_iterator(source_file(directory))) {
    std::stringstream text;
    text << std::ifstream(file.path()).rdbuf();
    all.push_back({file.path().stem(), text.str()});
  }
  std::ranges::sort(all, {}, &Known::name);
  return all;
}

const std::vector<Known>& known_scripts() {
  static const std::vector<Known> all = read_scripts("tests/coherence/scripts");
  return all;
}

std::vector<Script> parsed_scripts() {
  std::vector<Script> all;
  for (const Known& known : known_scripts()) all.push_back(Script::parse(known.text).value());
  return all;
}

std::string wrong_in(const Script& script) {
  const Result<SimulationReport> report = simulate(script);
  if (!report) return report.error().text();
  return report->violation ? report->violation->text() : "";
}

class ScriptOfARule : public ::testing::TestWithParam<Known> {};

TEST_P(ScriptOfARule, GoesRightWithTheRuleAndWrongWithoutIt) {
  const std::optional<Rule> rule = find_rule(GetParam().name);
  ASSERT_TRUE(rule) << "there is no such rule";
  const Result<Script> script = Script::parse(GetParam().text);
  ASSERT_TRUE(script) << script.error().text();
  EXPECT_EQ(wrong_in(*script), "");
  const RuleSwitch off(*rule);
  EXPECT_NE(wrong_in(*script), "") << "not needed any more? " << rule_info(*rule).sentence;
}

INSTANTIATE_TEST_SUITE_P(AllRules, ScriptOfARule, ::testing::ValuesIn(known_scripts()),
                         [](const auto& info) { return info.param.name; });

TEST(Scripts, EachRuleOfTheModelHasOne) {
  for (const RuleInfo& info : rules()) {
    if (!is_modelled(info.rule)) continue;
    const bool has_script = std::ranges::count(known_scripts(), info.name, &Known::name) > 0;
    EXPECT_NE(has_script, std::ranges::count(kWithoutScript, info.rule) > 0) << info.name;
  }
}

TEST(Scripts, AreReadAsTheyWereWritten) {
  for (const Script& script : parsed_scripts()) {
    EXPECT_EQ(Script::parse(script.text()).value().text(), script.text());
  }
}

TEST(Scripts, WhatCannotBeReadIsNamed) {
  const Result<Script> script = Script::parse("with seed 1\nlife\nthread\n  read /nowhere 1\n");
  ASSERT_FALSE(script);
  EXPECT_NE(script.error().message.find("line 4"), std::string::npos) << script.error().message;
  EXPECT_FALSE(Script::parse("with wings\n"));
  EXPECT_FALSE(Script::parse(""));
}

TEST(Scripts, HappenTheSameWayEachTime) {
  for (const Script& script : parsed_scripts()) {
    const SimulationReport first = simulate(script).value();
    const SimulationReport second = simulate(script).value();
    EXPECT_EQ(first.passed, second.passed) << script.text();
    EXPECT_EQ(first.switches, second.switches) << script.text();
  }
}

// Scripts that once produced a stale read.
TEST(Scripts, RegressionsPass) {
  for (const Known& known : read_scripts("tests/coherence/regressions")) {
    EXPECT_EQ(wrong_in(Script::parse(known.text).value()), "") << known.name;
  }
}

// One short search for each of RAGFS_STRESS_SEEDS consecutive seeds.
TEST(RandomScripts, FindNothingFromManySeeds) {
  uint64_t seeds =
      std::getenv("RAGFS_TEST_FULL") != nullptr && std::getenv("RAGFS_TEST_SANITIZER") == nullptr ? 2'000 : 5;
  if (const char* given = std::getenv("RAGFS_STRESS_SEEDS")) seeds = std::strtoull(given, nullptr, 10);
  SearchConfig config;
  config.seed = seed_of_run();
  config.scripts = kScriptsPerSeed;
  config.known = parsed_scripts();
  for (const Known& known : read_scripts("tests/coherence/regressions")) {
    config.known.push_back(Script::parse(known.text).value());
  }
  uint64_t scripts = 0;
  for (uint64_t i = 0; i < seeds; ++i, ++config.seed) {
    const Result<SearchReport> report = search_scripts(config);
    ASSERT_TRUE(report) << report.error().text();
    EXPECT_FALSE(report->found) << "RAGFS_STRESS_SEED=" << config.seed << "\n" << report->text();
    scripts += report->told;
  }
  fmt::print("{} seeds, {} scripts\n", seeds, scripts);
}

TEST(RandomScripts, FindNothingWhileAllRulesHold) {
  SearchConfig config;
  config.seed = seed_of_run();
  const bool sanitized = std::getenv("RAGFS_TEST_SANITIZER") != nullptr;
  const bool full = std::getenv("RAGFS_TEST_FULL") != nullptr;
  config.scripts = sanitized ? (full ? 20'000 : 250) : (full ? 240'000 : 600);
  config.known = parsed_scripts();
  const Result<SearchReport> report = search_scripts(config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_FALSE(report->found) << report->text();
  fmt::print("{} scripts told\n", report->told);
}

class RandomScriptsWithoutARule : public ::testing::TestWithParam<Known> {};

TEST_P(RandomScriptsWithoutARule, FindWhatGoesWrongAndTellItInAFewSteps) {
  const Rule rule = *find_rule(GetParam().name);
  std::optional<RuleSwitch> off(rule);
  SearchConfig config;
  config.seed = fixed_seed();
  config.scripts = kScriptsToFindARule;
  const bool long_search = std::getenv("RAGFS_TEST_FULL") != nullptr && std::getenv("RAGFS_TEST_SANITIZER") == nullptr;
  const bool from_others = long_search && std::ranges::count(kFoundFromOthers, rule) > 0;
  for (const Known& known : known_scripts()) {
    const bool is_own = known.name == GetParam().name;
    if (is_own != from_others) config.known.push_back(Script::parse(known.text).value());
  }
  const Result<SearchReport> report = search_scripts(config);
  ASSERT_TRUE(report) << report.error().text();
  ASSERT_TRUE(report->found) << "nothing in " << report->told << " scripts";
  EXPECT_LE(report->found->script.steps(), kMostSteps) << report->text();
  off.reset();
  EXPECT_EQ(wrong_in(report->found->script), "") << "wrong with the rule too: " << report->text();
  fmt::print("after {} scripts; {} steps, {} of them needed\n", report->told, report->steps_before,
             report->found->script.steps());
}

INSTANTIATE_TEST_SUITE_P(AllRules, RandomScriptsWithoutARule, ::testing::ValuesIn(known_scripts()),
                         [](const auto& info) { return info.param.name; });

}  // namespace
}  // namespace ragfs::stress

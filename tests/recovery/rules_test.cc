// Each recovery rule is necessary: its scenario passes with the rule and fails without it.
#include <algorithm>

#include "tests/mutants/mutants.h"
#include "tests/recovery/covered_rules.h"
#include "tests/recovery/rule_scenarios.h"
#include "tests/support/rules/rule_catalog.h"

namespace ragfs {
namespace {

struct Scenario {
  Rule rule;
  bool (RecoveryScenarios::*fails)();
};

constexpr std::array kScenarios{
    Scenario{Rule::kLastWriter, &RecoveryScenarios::run_without_cache},
    Scenario{Rule::kLastWriterCacheOff, &RecoveryScenarios::run_without_cache},
    Scenario{Rule::kLastWriterOrder, &RecoveryScenarios::last_writer_order},
    Scenario{Rule::kColdActivation, &RecoveryScenarios::cold_activation},
    Scenario{Rule::kMarkerNamedByRun, &RecoveryScenarios::late_marker},
    Scenario{Rule::kMarkerIncarnation, &RecoveryScenarios::older_snapshot},
    Scenario{Rule::kMarkerClock, &RecoveryScenarios::marker_clock},
    Scenario{Rule::kMarkerRecords, &RecoveryScenarios::marker_records},
    Scenario{Rule::kMarkerMarks, &RecoveryScenarios::marker_marks},
    Scenario{Rule::kCloseDrains, &RecoveryScenarios::close_drains},
    Scenario{Rule::kMarkerPromise, &RecoveryScenarios::mutation_after_close},
    Scenario{Rule::kRestampIsFill, &RecoveryScenarios::restamp_is_fill},
    Scenario{Rule::kMarkerIdentities, &RecoveryScenarios::uncached_mount},
    Scenario{Rule::kWarmVerify, &RecoveryScenarios::edited_while_down},
    Scenario{Rule::kLastWriterLocation, &RecoveryScenarios::copied_state_directory},
    Scenario{Rule::kClockNotBack, &RecoveryScenarios::clock_set_back},
    Scenario{Rule::kInheritedListings, &RecoveryScenarios::inherited_listing},
    Scenario{Rule::kForeignPointer, &RecoveryScenarios::foreign_pointer},
    Scenario{Rule::kIdentityLock, &RecoveryScenarios::second_process},
    Scenario{Rule::kSharedVerifies, &RecoveryScenarios::shared_processes},
    Scenario{Rule::kOneDomain, &RecoveryScenarios::two_clients},
    Scenario{Rule::kMarkerNeeded, &RecoveryScenarios::killed_run},
    Scenario{Rule::kConfirmedPointer, &RecoveryScenarios::unconfirmed_pointer},
    Scenario{Rule::kInheritedDiscard, &RecoveryScenarios::inherited_discard},
    Scenario{Rule::kOwnPointer, &RecoveryScenarios::own_pointer},
    Scenario{Rule::kLocksFirst, &RecoveryScenarios::command_beside_a_server},
    Scenario{Rule::kOverlappingRoots, &RecoveryScenarios::clients_in_one_another},
    Scenario{Rule::kOverlappingLocks, &RecoveryScenarios::lock_in_another},
    Scenario{Rule::kForkBypassesCache, &RecoveryScenarios::child_of_fork},
    // tests/coherence also covers this rule, without a RecoveryManager.
    Scenario{Rule::kEpochOnIncarnation, &RecoveryScenarios::failover},
};

void PrintTo(const Scenario& scenario, std::ostream* out) { *out << rule_info(scenario.rule).name; }

class RecoveryRuleTest : public RecoveryScenarios, public ::testing::WithParamInterface<Scenario> {};

TEST_P(RecoveryRuleTest, PassesWithTheRuleAndFailsWithoutIt) {
  const RuleInfo& info = rule_info(GetParam().rule);
  EXPECT_FALSE((this->*GetParam().fails)()) << "with the rule: " << info.sentence;
  PausePoints::clear();
  if (!can_disable(info.name)) return;
  reset_environment();
  const RuleSwitch off(GetParam().rule);
  EXPECT_TRUE((this->*GetParam().fails)()) << "the scenario passes without the rule: " << info.sentence;
}

INSTANTIATE_TEST_SUITE_P(AllRules, RecoveryRuleTest, ::testing::ValuesIn(kScenarios),
                         [](const auto& info) { return std::string(rule_info(info.param.rule).name); });

TEST(RecoveryRules, EachHasAScenario) {
  for (const Rule rule : kRecoveryRules) {
    EXPECT_EQ(std::ranges::count(kScenarios, rule, &Scenario::rule), 1) << rule_info(rule).name;
  }
  EXPECT_EQ(kScenarios.size(), kRecoveryRules.size() + 1);
}

}  // namespace
}  // namespace ragfs

// Each rule of restarts and failovers (3.6), taken out of the real code: a story that goes right with the rule must go
// wrong without it.
#include <algorithm>

#include "tests/mutants/mutants.h"
#include "tests/recovery/rule_scenarios.h"
#include "tests/recovery/covered_rules.h"

namespace ragfs {
namespace {

struct Story {
  Rule rule;
  bool (RecoveryScenarios::*tell)();
};

constexpr std::array kStories{
    Story{Rule::kLastWriter, &RecoveryScenarios::run_without_cache},
    Story{Rule::kLastWriterCacheOff, &RecoveryScenarios::run_without_cache},
    Story{Rule::kLastWriterOrder, &RecoveryScenarios::last_writer_order},
    Story{Rule::kColdActivation, &RecoveryScenarios::cold_activation},
    Story{Rule::kMarkerNamedByRun, &RecoveryScenarios::late_marker},
    Story{Rule::kMarkerIncarnation, &RecoveryScenarios::older_snapshot},
    Story{Rule::kMarkerClock, &RecoveryScenarios::marker_clock},
    Story{Rule::kMarkerRecords, &RecoveryScenarios::marker_records},
    Story{Rule::kMarkerMarks, &RecoveryScenarios::marker_marks},
    Story{Rule::kCloseDrains, &RecoveryScenarios::close_drains},
    Story{Rule::kMarkerPromise, &RecoveryScenarios::mutation_after_close},
    Story{Rule::kRestampIsFill, &RecoveryScenarios::restamp_is_fill},
    Story{Rule::kMarkerIdentities, &RecoveryScenarios::uncached_mount},
    Story{Rule::kWarmVerify, &RecoveryScenarios::edited_while_down},
    Story{Rule::kLastWriterLocation, &RecoveryScenarios::copied_state_directory},
    Story{Rule::kClockNotBack, &RecoveryScenarios::clock_set_back},
    Story{Rule::kInheritedListings, &RecoveryScenarios::inherited_listing},
    Story{Rule::kForeignPointer, &RecoveryScenarios::foreign_pointer},
    Story{Rule::kIdentityLock, &RecoveryScenarios::second_process},
    Story{Rule::kSharedVerifies, &RecoveryScenarios::shared_processes},
    Story{Rule::kOneDomain, &RecoveryScenarios::two_clients},
    Story{Rule::kMarkerNeeded, &RecoveryScenarios::killed_run},
    Story{Rule::kConfirmedPointer, &RecoveryScenarios::unconfirmed_pointer},
    Story{Rule::kInheritedDiscard, &RecoveryScenarios::inherited_discard},
    Story{Rule::kOwnPointer, &RecoveryScenarios::own_pointer},
    Story{Rule::kLocksFirst, &RecoveryScenarios::command_beside_a_server},
    Story{Rule::kOverlappingRoots, &RecoveryScenarios::clients_in_one_another},
    Story{Rule::kOverlappingLocks, &RecoveryScenarios::lock_in_another},
    Story{Rule::kForkLeaves, &RecoveryScenarios::child_of_fork},
    // Told in tests/coherence too, of a domain without a run.
    Story{Rule::kEpochOnIncarnation, &RecoveryScenarios::failover},
};

void PrintTo(const Story& story, std::ostream* out) { *out << rule_info(story.rule).name; }

class RecoveryRuleTest : public RecoveryScenarios, public ::testing::WithParamInterface<Story> {};

TEST_P(RecoveryRuleTest, GoesRightWithTheRuleAndWrongWithoutIt) {
  const RuleInfo& info = rule_info(GetParam().rule);
  EXPECT_FALSE((this->*GetParam().tell)()) << "with the rule: " << info.sentence;
  PausePoints::clear();
  if (!can_disable(info.name)) return;
  fresh_world();
  const RuleSwitch off(GetParam().rule);
  EXPECT_TRUE((this->*GetParam().tell)()) << "not needed any more? " << info.sentence;
}

INSTANTIATE_TEST_SUITE_P(AllRules, RecoveryRuleTest, ::testing::ValuesIn(kStories),
                         [](const auto& info) { return std::string(rule_info(info.param.rule).name); });

TEST(RecoveryRules, EachOneHasAStory) {
  for (const Rule rule : kRecoveryRules) {
    EXPECT_EQ(std::ranges::count(kStories, rule, &Story::rule), 1) << rule_info(rule).name;
  }
  EXPECT_EQ(kStories.size(), kRecoveryRules.size() + 1);
}

}  // namespace
}  // namespace ragfs

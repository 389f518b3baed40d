#include "tests/model/experiments.h"

#include <fmt/format.h>

#include <ostream>

#include "tests/support/rules/rule_catalog.h"

namespace ragfs::model {
namespace {

constexpr Verdict kStale = Verdict::kStale;
constexpr Verdict kSafe = Verdict::kSafe;

// In the order of the Rule enum.
constexpr Experiment kExperiments[] = {
    {Rule::kRunningMark, "one_path", kStale},
    {Rule::kRunningMark, "one_path", kSafe, false, true},  // needed only for linearizability
    {Rule::kRecordBeforeUnmark, "one_path", kStale},
    {Rule::kRecordBeforeUnmark, "one_path", kSafe, false, true},
    {Rule::kClockAfterBackend, "one_path", kStale},
    {Rule::kFailedMutationRecords, "one_path", kStale},
    {Rule::kUnknownBackendKeepsRunning, "late_backend", kStale},
    {Rule::kNoPutDuringLateCall, "late_backend", kStale},
    {Rule::kMutationLockHeld, "one_path", kStale},
    {Rule::kRecordMaximum, "listing", kStale},
    {Rule::kParentListing, "listing", kStale},
    {Rule::kGrandparentListing, "grandparent", kStale},
    {Rule::kCreatedAncestors, "negative", kStale},
    {Rule::kNearErase, "near_flights", kStale},
    {Rule::kLocalEraseAfterFills, "near_flights", kStale},
    {Rule::kLocalEraseAfterFills, "negative_existing", kStale},
    {Rule::kStampCheck, "one_path", kStale},
    {Rule::kSubtreeCheck, "subtree", kStale},
    {Rule::kLeafBeforeRoot, "subtree", kStale},
    {Rule::kRecordsBeforeGet, "one_path", kStale},
    {Rule::kEpochOnHit, "restarts", kStale},
    {Rule::kEpochOnHit, "failover", kStale},
    {Rule::kEpochAfterGet, "failover", kStale},
    {Rule::kExpiryNotRearmed, "edits", kStale},
    {Rule::kFilledAtBeforeBackend, "edits", kStale},
    {Rule::kStatPlainEntries, "stat_of_link", kStale},
    {Rule::kStatListingRecord, "stat", kStale},
    {Rule::kNegativeTrueNotFound, "negative_existing", kStale},
    {Rule::kNegativeRecord, "negative", kStale},
    {Rule::kNegativeAncestors, "negative", kStale},
    {Rule::kNegativeEpoch, "negative_epoch", kStale},
    {Rule::kFillCheck, "one_path", kSafe},
    {Rule::kFillCheck, "subtree", kSafe},
    {Rule::kFillEpochAtStart, "failover", kStale},
    {Rule::kNearRegisteredBeforeGet, "near_flights", kStale},
    {Rule::kFlightRecords, "near_flights", kStale},
    {Rule::kFlightRecords, "subtree_flights", kStale},
    {Rule::kNoJoinWhileRunning, "near_flights", kStale},
    {Rule::kNoJoinWhileRunning, "near_flights", kSafe, false, true},
    {Rule::kFollowerRecheck, "near_flights", kSafe},
    {Rule::kSecondErase, "one_path", kStale},
    {Rule::kRecordsSurviveFailedErase, "one_path", kStale},
    {Rule::kEraseDropsOwnRecord, "one_path", kStale},
    {Rule::kUnknownPutMarks, "one_path", kStale},
    {Rule::kDropOnlyUnmarked, "one_path", kStale},
    {Rule::kMarkUntilExpiry, "ttl", kStale},
    {Rule::kResurrectKeepsRecords, "resurrect", kStale},
    {Rule::kSweepAfterFills, "sweep", kStale},
    {Rule::kSweepSeesRunning, "sweep", kStale},
    {Rule::kFoldParentFirst, "subtree", kStale},
    {Rule::kLastWriter, "bypass", kStale},
    {Rule::kLastWriterOrder, "bypass", kStale},
    {Rule::kLastWriterCacheOff, "bypass", kStale},
    {Rule::kColdActivation, "bypass", kStale},
    {Rule::kMarkerNamedByRun, "restarts", kStale},
    {Rule::kMarkerIncarnation, "failover_restart", kStale},
    {Rule::kMarkerClock, "restarts", kStale, true},
    {Rule::kMarkerRecords, "restarts", kStale},
    {Rule::kMarkerMarks, "restarts", kStale},
    {Rule::kFreshRunId, "restarts", kSafe},
    {Rule::kCloseDrains, "restarts", kStale},
    {Rule::kMarkerPromise, "closed", kStale},
    {Rule::kEpochOnIncarnation, "failover", kStale},
    {Rule::kEpochDropsOlderOnly, "failover", kStale},
    {Rule::kClockKeptInRun, "failover", kStale, true},
    {Rule::kRevalidate, "revalidate", kStale},
    {Rule::kRevalidate, "inherited", kStale},
    {Rule::kVersionBeforeBytes, "revalidate", kStale},
    {Rule::kRestampIsFill, "revalidate", kStale},
};

}  // namespace

std::span<const Experiment> experiments() { return kExperiments; }

void PrintTo(const Experiment& experiment, std::ostream* out) {
  *out << rule_info(experiment.rule).name << " in " << experiment.scenario;
}

RuleSet rules_for(const Experiment& experiment) {
  const RuleSet defaults = RuleSet::as_designed();
  const bool off_by_default = experiment.rule == Rule::kFollowerRecheck;
  return off_by_default ? defaults.with(experiment.rule) : defaults.without(experiment.rule);
}

Scenario scenario_for(const Experiment& experiment) {
  Scenario scenario = find_scenario(experiment.scenario, experiment.full);
  if (experiment.read_after_write) scenario.read_after_write_only.fill(true);
  return scenario;
}

std::string row(const Experiment& experiment, const SearchResult& result) {
  return fmt::format(
      "| `{}` | {}{}{} | {} | {} |", rule_info(experiment.rule).name, experiment.scenario,
      experiment.full ? " (full)" : "", experiment.read_after_write ? ", read-after-write" : "",
      verdict_name(result.verdict),
      result.verdict == kStale ? fmt::format("{} steps", result.depth) : fmt::format("{} states", result.states));
}

std::string row(const Scenario& scenario, const SearchResult& result) {
  return fmt::format("| `{}` | {} | {} | {} states, depth {} |", scenario.name, scenario.description,
                     verdict_name(result.verdict), result.states, result.depth);
}

}  // namespace ragfs::model

#include "tests/model/log_scenario.h"

#include <algorithm>

namespace ragfs::model::multi_writer {
namespace {

constexpr Mutation kWriteP{Operation::kWriteP};
constexpr Mutation kWriteQ{Operation::kWriteQ};
constexpr Mutation kWriteBelowP{Operation::kWriteBelowP};
constexpr Mutation kRemoveD{Operation::kRemoveD};
constexpr Mutation kForeignWrite{Operation::kWriteP, Route::kForeign};
constexpr Mutation kOutsideWrite{Operation::kWriteP, Route::kOutside};
constexpr Mutation kHolderWrite{Operation::kWriteP, Route::kHolder};

std::vector<Scenario> one_log_scenarios() {
  return {
      {.name = "two_writers", .mutations = {kWriteP, kWriteP}},
      {.name = "subtree", .mutations = {kRemoveD, kWriteP}},
      {.name = "listing", .key = Key::kListing, .mutations = {kWriteP, kWriteQ}},
      {.name = "negative", .key = Key::kAbsence, .mutations = {kWriteBelowP, kRemoveD}},
      {.name = "flights",
       .key = Key::kAbsence,
       .mutations = {kWriteP, kWriteBelowP},
       .own_fills = false,
       .flights = true,
       .must_serve = kJoin},
      {.name = "crashes", .budget = {.expiries = 1, .lost_replies = 1, .crashes = 1}},
      {.name = "gaps", .peer_fills = true, .budget = {.expiries = 1, .gaps = 2, .restarts = 1}},
      {.name = "shared_provider", .mutations = {kWriteP, kWriteP}, .own_fills = false, .peer_fills = true},
      {.name = "write_through",
       .mutations = {kWriteP, kWriteP},
       .own_fills = false,
       .write_through = true,
       .budget = {.expiries = 1}},
  };
}

std::vector<Scenario> epoch_scenarios() {
  return {
      {.name = "flush", .budget = {.flushes = 1, .changes = 1}},
      {.name = "failover", .own_fills = false, .peer_fills = true, .budget = {.failovers = 1, .changes = 1}},
      {.name = "failover_write_through",
       .mutations = {kWriteP, kWriteP},
       .own_fills = false,
       .write_through = true,
       .budget = {.failovers = 1, .changes = 1}},
      {.name = "no_log", .start = Start::kWithoutLog, .flights = true, .must_serve = kRevalidation},
      {.name = "log_lost_and_back", .budget = {.changes = 2}, .must_serve = kHit | kRevalidation},
      {.name = "no_record", .start = Start::kWithoutRecord, .budget = {.changes = 1}},
  };
}

std::vector<Scenario> one_host_scenarios() {
  return {
      {.name = "ring",
       .mutations = {kWriteP, kRemoveD},
       .ring = true,
       .linearizable = true,
       .own_fills = false,
       .peer_fills = true,
       .write_through = true,
       .budget = {.gaps = 1}},
      {.name = "ring_kill", .ring = true, .budget = {.expiries = 2, .crashes = 2, .gaps = 1, .restarts = 1}},
      {.name = "foreign_ring",
       .mutations = {kForeignWrite, kForeignWrite},
       .ring = true,
       .peer_fills = true,
       .budget = {.restarts = 1}},
      {.name = "foreign_write_through",
       .mutations = {kForeignWrite, kWriteP},
       .ring = true,
       .own_fills = false,
       .write_through = true},
      {.name = "inotify",
       .mutations = {kOutsideWrite, kWriteP},
       .ring = true,
       .peer_fills = true,
       .write_through = true},
      {.name = "lock_sets",
       .mutations = {kHolderWrite, kWriteP},
       .ring = true,
       .lock_sets = 2,
       .must_serve = kHit | kHitAfterLock},
  };
}

std::vector<Scenario> full_scenarios() {
  return {
      {.name = "three_writers",
       .mutations = {kWriteP, kWriteP, kRemoveD},
       .own_fills = false,
       .peer_fills = true,
       .write_through = true,
       .full = true},
      {.name = "log_faults",
       .mutations = {kWriteP, kRemoveD},
       .own_fills = false,
       .peer_fills = true,
       .write_through = true,
       .budget = {.expiries = 1, .lost_replies = 1, .crashes = 1, .gaps = 1},
       .full = true},
      {.name = "two_changes",
       .mutations = {kWriteP, kWriteP},
       .own_fills = false,
       .write_through = true,
       .budget = {.changes = 2},
       .full = true},
      {.name = "all_faults",
       .flights = true,
       .write_through = true,
       .budget = {.expiries = 1,
                  .lost_replies = 1,
                  .crashes = 1,
                  .gaps = 1,
                  .restarts = 1,
                  .flushes = 1,
                  .failovers = 1,
                  .changes = 1},
       .must_serve = kHit | kJoin | kRevalidation,
       .full = true},
      {.name = "ring_faults",
       .mutations = {kWriteP, kForeignWrite},
       .ring = true,
       .own_fills = false,
       .peer_fills = true,
       .write_through = true,
       .budget = {.expiries = 1, .crashes = 1, .gaps = 1},
       .full = true},
  };
}

constexpr Experiment kExperiments[] = {
    {Rule::kCommitWait, "two_writers"},
    {Rule::kWaitAgain, "crashes"},
    {Rule::kWriterChecksEpoch, "failover"},
    {Rule::kParentListing, "listing"},
    {Rule::kWriteThroughAlone, "write_through"},
    {Rule::kWriteThroughSameEpoch, "failover_write_through"},
    {Rule::kWriteThroughNoMark, "foreign_write_through"},
    {Rule::kReadLease, "two_writers"},
    {Rule::kLeaseFromSend, "two_writers"},
    {Rule::kBypassOpenIntent, "two_writers"},
    {Rule::kStampCheck, "shared_provider"},
    {Rule::kSubtreeCheck, "subtree"},
    {Rule::kBothRecords, "negative"},
    {Rule::kStampBeforeRead, "two_writers"},
    {Rule::kJoinChecksRecords, "flights"},
    {Rule::kNoHitWithoutLog, "no_log"},
    {Rule::kNoJoinWithoutLog, "no_log"},
    {Rule::kExpiryInLog, "crashes"},
    {Rule::kExpiryInvalidates, "crashes"},
    {Rule::kGapRaisesFloor, "gaps"},
    {Rule::kGapLearnsIntents, "gaps"},
    {Rule::kLogId, "flush"},
    {Rule::kLogIncarnation, "failover"},
    {Rule::kEpochWait, "failover"},
    {Rule::kReaderChecksEpoch, "failover"},
    {Rule::kActiveEpochOnly, "log_lost_and_back"},
    {Rule::kEntryEpoch, "failover"},
    {Rule::kNoLeaseWithoutRecord, "no_record"},
    {Rule::kLockMarkCheck, "lock_sets"},
    {Rule::kLockMarkKept, "lock_sets"},
    {Rule::kLockMarkApart, "lock_sets"},
    {Rule::kLockMarkOwn, "lock_sets"},
    {Rule::kLockBeforeProbe, "foreign_ring"},
    {Rule::kForeignWriterWaits, "foreign_ring"},
    {Rule::kLapseRaisesFloor, "foreign_ring"},
    {Rule::kFreshPosition, "inotify"},
};

}  // namespace

std::span<const Scenario> scenarios() {
  static const std::vector<Scenario> all = [] {
    std::vector<Scenario> list;
    for (const auto& group : {one_log_scenarios(), epoch_scenarios(), one_host_scenarios(), full_scenarios()}) {
      list.insert(list.end(), group.begin(), group.end());
    }
    return list;
  }();
  return all;
}

const Scenario& find_scenario(std::string_view name) { return *std::ranges::find(scenarios(), name, &Scenario::name); }

std::span<const Experiment> experiments() { return kExperiments; }

}  // namespace ragfs::model::multi_writer

#include "tests/support/rules/rule_catalog.h"

#include <algorithm>

namespace ragfs {
namespace {

constexpr std::array<RuleInfo, kRuleCount> kRules{{
    {Rule::kRunningMark, "running_mark", "3.2 step 2",
     "A mutation marks its paths as running before its backend call. Marked paths are neither served nor filled."},
    {Rule::kRecordBeforeUnmark, "record_before_unmark", "3.2 step 4",
     "A mutation sets its records before it removes its running marks."},
    {Rule::kClockAfterBackend, "clock_after_backend", "3.2 step 4",
     "A mutation takes its sequence number after its backend call."},
    {Rule::kFailedMutationRecords, "failed_mutation_records", "3.2 step 4",
     "A mutation sets its records even if the backend call failed, because it may have changed something."},
    {Rule::kUnknownBackendKeepsRunning, "unknown_backend_keeps_running", "3.2 step 4",
     "A path stays marked as running while a timed-out backend call can still take effect."},
    {Rule::kNoPutDuringLateCall, "no_put_during_late_call", "3.2 step 4",
     "A write does not store its value while an earlier, timed-out call on the path can still take effect."},
    {Rule::kMutationLockHeld, "mutation_lock_held", "3.2 step 1",
     "A mutation holds its lock until its provider calls have returned."},
    {Rule::kRecordMaximum, "record_maximum", "3.1",
     "A record keeps the higher sequence number, because concurrent mutations can share a listing."},
    {Rule::kParentListing, "parent_listing", "3.1", "A mutation invalidates the listing of its path's parent."},
    {Rule::kGrandparentListing, "grandparent_listing", "3.1",
     "A mutation invalidates the grandparent's listing if the backend updates directory times."},
    {Rule::kCreatedAncestors, "created_ancestors", "3.1",
     "A mutation that may create missing ancestors invalidates their listings."},
    {Rule::kNearErase, "near_erase", "3.7", "A mutation also deletes its entries from the near cache."},
    {Rule::kLocalEraseAfterFills, "local_erase_after_fills", "3.5",
     "A mutation checks that older fills have ended before it deletes from the near cache, not after."},

    {Rule::kStampCheck, "stamp_check", "3.3",
     "An entry is served only if it is at least as new as the record of its path."},
    {Rule::kSubtreeCheck, "subtree_check", "3.3",
     "An entry is served only if no subtree record at or above its path is newer or running."},
    {Rule::kLeafBeforeRoot, "leaf_before_root", "3.3",
     "Subtree records are read from the leaf to the root, so that a concurrent fold is not missed."},
    {Rule::kRecordsBeforeGet, "records_before_get", "3.3",
     "Records are read before the get, because a record can be dropped right after the get."},
    {Rule::kEpochOnHit, "epoch_on_hit", "3.3", "An entry is served only if it carries the current epoch."},
    {Rule::kEpochAfterGet, "epoch_after_get", "3.3", "The current epoch is read after the get."},
    {Rule::kExpiryNotRearmed, "expiry_not_rearmed", "3.6",
     "Neither a hit nor a copy to the near cache resets an entry's age or expiry time."},
    {Rule::kFilledAtBeforeBackend, "filled_at_before_backend", "3.6",
     "An entry's age counts from before the backend call that produced it."},
    {Rule::kStatPlainEntries, "stat_plain_entries", "3.3",
     "stat uses a cached listing only for plain files and directories, not for symlinks."},
    {Rule::kStatListingRecord, "stat_listing_record", "3.3",
     "stat validates a cached listing like any other entry before using it."},
    {Rule::kNegativeTrueNotFound, "negative_true_not_found", "3.3",
     "Only not_found creates a negative entry; other errors do not."},
    {Rule::kNegativeRecord, "negative_record", "3.1",
     "A negative entry is validated against the records like any other entry."},
    {Rule::kNegativeAncestors, "negative_ancestors", "3.1",
     "A mutation that may create missing ancestors invalidates their negative entries."},
    {Rule::kNegativeEpoch, "negative_epoch", "3.3",
     "A negative entry is valid only in its own epoch, because a new epoch drops the records."},

    {Rule::kFillCheck, "fill_check", "3.4",
     "A fill is not stored if a covering record is newer or running. This only saves a useless put."},
    {Rule::kFillEpochAtStart, "fill_epoch_at_start", "3.4",
     "A fill stores the epoch that was current before its backend read."},
    {Rule::kNearRegisteredBeforeGet, "near_registered_before_get", "3.4",
     "A copy to the near cache registers as a fill before its provider get."},
    {Rule::kFlightRecords, "flight_records", "5",
     "A read joins a flight only if no covering record is newer than the flight's start."},
    {Rule::kNoJoinWhileRunning, "no_join_while_running", "3.3",
     "A read does not join a flight while a mutation of its path is running."},
    {Rule::kFollowerRecheck, "follower_recheck", "5",
     "A follower rechecks the records before it uses the result. This is redundant and not implemented."},

    {Rule::kSecondErase, "second_erase", "3.5",
     "A record is dropped only after a delete or put that was issued after all older fills had ended."},
    {Rule::kRecordsSurviveFailedErase, "records_survive_failed_erase", "3.5",
     "A record is dropped only after the provider has confirmed the delete or put."},
    {Rule::kEraseDropsOwnRecord, "erase_drops_own_record", "3.5",
     "A delete allows dropping only the record that it was issued for, not a newer one."},
    {Rule::kUnknownPutMarks, "unknown_put_marks", "3.5",
     "A put with an unknown outcome marks its key, whether or not a record exists."},
    {Rule::kDropOnlyUnmarked, "drop_only_unmarked", "3.5",
     "The record of a marked key is not dropped, even after a confirmed delete."},
    {Rule::kMarkUntilExpiry, "mark_until_expiry", "3.5",
     "An unknown-put mark lasts until the put's entry has expired, or for the whole epoch if there is no TTL."},
    {Rule::kResurrectKeepsRecords, "resurrect_keeps_records", "3.5",
     "If the provider can undo deletes, a record is kept until all older entries have expired."},
    {Rule::kSweepAfterFills, "sweep_after_fills", "3.5",
     "A sweep drops subtree records only if it started after all older fills had ended."},
    {Rule::kSweepSeesRunning, "sweep_sees_running", "3.5",
     "A sweep also deletes the entries of running mutations, because it may drop their records."},
    {Rule::kFoldParentFirst, "fold_parent_first", "3.5",
     "Folding sets the parent's subtree record before it drops the child's record."},

    {Rule::kLastWriter, "last_writer", "3.6",
     "A start is warm only if the epoch pointer and the last-writer record hold the same run ID."},
    {Rule::kLastWriterOrder, "last_writer_order", "3.6",
     "The last-writer record gets a new run ID before each pointer write and before the first mutation."},
    {Rule::kLastWriterCacheOff, "last_writer_cache_off", "3.6",
     "A run with the cache off also updates the last-writer record before its first mutation."},
    {Rule::kColdActivation, "cold_activation", "3.6",
     "A run that started without its provider activates the cache with a new epoch."},
    {Rule::kMarkerNamedByRun, "marker_named_by_run", "3.6",
     "The clean marker's key contains the run ID, so a delayed marker cannot match a later run."},
    {Rule::kMarkerIncarnation, "marker_incarnation", "3.6",
     "The clean marker is valid only in the provider incarnation that it names."},
    {Rule::kMarkerClock, "marker_clock", "3.6", "A warm start resumes the mutation clock from the clean marker."},
    {Rule::kMarkerRecords, "marker_records", "3.6", "The clean marker stores the remaining path and subtree records."},
    {Rule::kMarkerMarks, "marker_marks", "3.6", "The clean marker stores the unknown-put marks."},
    {Rule::kFreshRunId, "fresh_run_id", "3.6",
     "Each pointer write uses a new run ID. The last-writer record makes this redundant, but it costs nothing."},
    {Rule::kCloseDrains, "close_drains", "3.6",
     "A clean shutdown stops fills and waits for running mutations before it writes the marker."},
    {Rule::kMarkerPromise, "marker_promise", "3.6",
     "The first mutation after a close must first sync a new run ID to the last-writer record."},
    {Rule::kEpochOnIncarnation, "epoch_on_incarnation", "3.6",
     "A new provider incarnation starts a new epoch before any of its responses is used."},
    {Rule::kEpochDropsOlderOnly, "epoch_drops_older_only", "3.6",
     "A new epoch drops only the records and marks that predate it."},
    {Rule::kClockKeptInRun, "clock_kept_in_run", "3.6",
     "The mutation clock is not reset within a run, because a mutation can span a change of epoch."},
    {Rule::kRevalidate, "revalidate", "3.6",
     "An entry of an earlier epoch, or older than `revalidate`, is compared with the backend's version."},
    {Rule::kVersionBeforeBytes, "version_before_bytes", "3.6",
     "A file's version is read before its data or together with it."},
    {Rule::kRestampIsFill, "restamp_is_fill", "3.6",
     "Revalidation is a fill: it registers and takes its sequence number before it reads the version."},

    {Rule::kNoPutAfterAliasWrite, "no_put_after_alias_write", "3.2 step 4",
     "A write does not store its value if the file was concurrently written through a symlink."},
    {Rule::kMarkerIdentities, "marker_identities", "3.6",
     "A warm start reuses entries only of the backends that the previous run cached from start to end."},
    {Rule::kWarmVerify, "warm_verify", "3.6",
     "`warm: verify` revalidates each entry of an earlier run once, because files may change between runs."},
    {Rule::kLastWriterLocation, "last_writer_location", "3.6",
     "A last-writer record is valid only where it was written, not in a copy or restored backup."},
    {Rule::kClockNotBack, "clock_not_back", "3.6",
     "A start is cold if the wall clock is earlier than at the close, because expiry times are then unreliable."},
    {Rule::kFutureExpired, "future_expired", "3.6",
     "An entry with a fill time in the future is expired, because the wall clock has stepped back."},
    {Rule::kRacyTimestamp, "racy_timestamp", "3.6",
     "An equal version is not trusted if the file was modified less than 2 s before the fill."},
    {Rule::kInheritedListings, "inherited_listings", "3.6",
     "Listings of an earlier epoch are misses, because directories have no version."},
    {Rule::kForeignPointer, "foreign_pointer", "3.9",
     "If the epoch pointer holds another process's run ID, the cache is bypassed until a rejoin."},
    {Rule::kIdentityLock, "identity_lock", "3.9",
     "A caching process locks its backends exclusively, so later processes cannot write them."},
    {Rule::kSharedVerifies, "shared_verifies", "3.9",
     "With `shared: true`, every read compares the entry with the backend's version."},
    {Rule::kOneDomain, "one_domain", "3.9", "All clients of a namespace in one process share one coherence domain."},
    {Rule::kMarkerNeeded, "marker_needed", "3.6",
     "A start is cold if the previous run left no clean marker, because it may have lost invalidations."},
    {Rule::kConfirmedPointer, "confirmed_pointer", "3.6",
     "The cache is bypassed until the provider has acknowledged the epoch pointer."},
    {Rule::kInheritedDiscard, "inherited_discard", "3.6",
     "With `inherited: discard`, entries of earlier epochs are misses, whatever their version."},
    {Rule::kOwnPointer, "own_pointer", "3.9",
     "A delayed write of this process's own pointer does not count as another writer."},
    {Rule::kLocksFirst, "locks_first", "3.9",
     "A process that cannot lock one of its backends does not write the epoch pointer."},
    {Rule::kOverlappingRoots, "overlapping_roots", "3.9",
     "If independent clients of one process mount nested directories, none of these mounts is cached."},
    {Rule::kOverlappingLocks, "overlapping_locks", "3.9",
     "The lock on a directory also excludes other processes from its ancestors and descendants."},
    {Rule::kForkBypassesCache, "fork_bypasses_cache", "3.9",
     "A child of fork() bypasses the cache and may not change cached backends."},
}};

constexpr bool in_enum_order() {
  for (size_t i = 0; i < kRuleCount; ++i) {
    if (static_cast<size_t>(kRules[i].rule) != i || kRules[i].name.empty() || kRules[i].sentence.empty()) return false;
  }
  return true;
}
static_assert(in_enum_order(), "kRules has one line for each Rule, in the order of the enum");

}  // namespace

const std::array<RuleInfo, kRuleCount>& rules() { return kRules; }

const RuleInfo& rule_info(Rule rule) { return kRules[static_cast<size_t>(rule)]; }

std::optional<Rule> find_rule(std::string_view name) {
  const auto* found =
      std::find_if(kRules.begin(), kRules.end(), [&](const RuleInfo& info) { return info.name == name; });
  if (found == kRules.end()) return std::nullopt;
  return found->rule;
}

#if defined(RAGFS_TEST_HOOKS)

RuleSwitch::RuleSwitch(Rule rule) noexcept
    : rule_(rule),
      was_off_((rules_detail::rules_off[rules_detail::word_of(rule)].fetch_or(rules_detail::bit_of(rule),
                                                                              std::memory_order_seq_cst) &
                rules_detail::bit_of(rule)) != 0) {}

RuleSwitch::~RuleSwitch() {
  if (was_off_) return;
  rules_detail::rules_off[rules_detail::word_of(rule_)].fetch_and(~rules_detail::bit_of(rule_),
                                                                  std::memory_order_seq_cst);
}

#endif

}  // namespace ragfs

#include "tests/support/rules/rule_catalog.h"

#include <algorithm>

namespace ragfs {
namespace {

constexpr std::array<RuleInfo, kRuleCount> kRules{{
    {Rule::kCommitWait, "commit_wait", "A write returns no earlier than one read lease after the reply to its intent."},
    {Rule::kWaitAgain, "wait_again", "If the commit finds no open intent, the wait starts again."},
    {Rule::kWriterChecksEpoch, "writer_checks_epoch",
     "A writer checks its epoch lease after the commit, and commits again in a new epoch."},
    {Rule::kParentListing, "parent_listing",
     "An entry names every object that the mutation may change, such as the parent's listing."},
    {Rule::kWriteThroughAlone, "write_through_alone",
     "A value is not stored if a covering commit or expiry lies between its intent and its commit."},
    {Rule::kWriteThroughSameEpoch, "write_through_same_epoch",
     "A value is not stored if the epoch changed during its write."},
    {Rule::kWriteThroughNoMark, "write_through_no_mark",
     "A value is not stored if any node's covering mark lies between its intent and its commit."},

    {Rule::kReadLease, "read_lease", "A read needs a read lease, or a view at the ring's head."},
    {Rule::kLeaseFromSend, "lease_from_send", "A lease runs from the request, not from the reply."},
    {Rule::kBypassOpenIntent, "bypass_open_intent", "An object with an open intent is not served."},
    {Rule::kStampCheck, "stamp_check", "A stamp must not be below the record or the floor."},
    {Rule::kSubtreeCheck, "subtree_check", "The records and intents of enclosing subtrees count."},
    {Rule::kBothRecords, "both_records", "Negative entries and flights check the file record and the listing record."},
    {Rule::kStampBeforeRead, "stamp_before_read", "A fill takes its stamp before it reads the backend."},
    {Rule::kJoinChecksRecords, "join_checks_records",
     "A flight is joined only if its stamp would be valid for an entry."},
    {Rule::kNoHitWithoutLog, "no_hit_without_log", "Without a log, every entry is revalidated."},
    {Rule::kNoJoinWithoutLog, "no_join_without_log", "Without a log, no earlier flight is joined."},

    {Rule::kExpiryInLog, "expiry_in_log", "Only a log entry closes an intent, never a node's own timer."},
    {Rule::kExpiryInvalidates, "expiry_invalidates", "An expiry raises the records like a commit."},
    {Rule::kGapRaisesFloor, "gap_raises_floor", "After a gap, the floor is the head."},
    {Rule::kGapLearnsIntents, "gap_learns_intents", "After a gap, the node takes the open intents from the log."},
    {Rule::kLogId, "log_id", "A log that is created again has a new ID."},
    {Rule::kLogIncarnation, "log_incarnation", "A replica's copy of a log is not that log."},

    {Rule::kEpochWait, "epoch_wait", "An epoch is pending for one epoch lease."},
    {Rule::kReaderChecksEpoch, "reader_checks_epoch", "A read needs an epoch lease."},
    {Rule::kActiveEpochOnly, "active_epoch_only", "A pending epoch is not used."},
    {Rule::kEntryEpoch, "entry_epoch", "An entry of another epoch is not a hit."},
    {Rule::kNoLeaseWithoutRecord, "no_lease_without_record", "A missing record grants no lease."},

    {Rule::kLockMarkCheck, "lock_mark_check", "While a lock is held, an entry from before its mark is revalidated."},
    {Rule::kLockMarkKept, "lock_mark_kept", "An entry that a lock's mark has rejected stays rejected after the lock."},
    {Rule::kLockMarkApart, "lock_mark_apart",
     "A lock's mark is kept apart from the records, so its end undoes no commit."},
    {Rule::kLockMarkOwn, "lock_mark_own", "The end of a lock's mark leaves the marks of other locks in effect."},

    {Rule::kLockBeforeProbe, "lock_before_probe", "A node takes its presence lock before it probes."},
    {Rule::kForeignWriterWaits, "foreign_writer_waits",
     "A writer that finds a foreign caching node waits for one presence lease."},
    {Rule::kLapseRaisesFloor, "lapse_raises_floor", "A node whose presence lease has lapsed raises its floor."},
    {Rule::kFreshPosition, "fresh_position",
     "A suspected outside change is recorded at the position of a new mark, not at the head."},

    {Rule::kFailedMutationCommits, "failed_mutation_commits",
     "A mutation commits even if its backend call failed, because it may have changed something."},
    {Rule::kLateCallIntent, "late_call_intent",
     "A timed-out backend call leaves an intent open for as long as it can still take effect."},
    {Rule::kGrandparentListing, "grandparent_listing",
     "A mutation invalidates the grandparent's listing if the backend updates directory times."},
    {Rule::kCreatedAncestors, "created_ancestors",
     "A mutation that may create missing ancestors invalidates their listings."},
    {Rule::kNoPutAfterAliasWrite, "no_put_after_alias_write",
     "A write does not store its value if the file was concurrently written through a symlink."},
    {Rule::kStatPlainEntries, "stat_plain_entries",
     "stat uses a cached listing only for plain files and directories, not for symlinks."},
    {Rule::kNegativeTrueNotFound, "negative_true_not_found",
     "Only not_found creates a negative entry; other errors do not."},
    {Rule::kNegativeRecord, "negative_record",
     "A negative entry is validated against the records like any other entry."},
    {Rule::kRevalidate, "revalidate", "An entry that may have missed a change is compared with the backend's version."},
    {Rule::kVersionBeforeBytes, "version_before_bytes",
     "A file's version is read before its data or together with it."},
    {Rule::kRestampIsFill, "restamp_is_fill",
     "Revalidation is a fill: it takes its stamp before it reads the version."},
    {Rule::kScanStampBeforeList, "scan_stamp_before_list", "A scan takes its stamp before it requests a page."},
    {Rule::kConfirmationStamp, "confirmation_stamp", "The stamp of a confirmation is validated like that of an entry."},
    {Rule::kRacyTimestamp, "racy_timestamp",
     "An equal version is not trusted if the file was modified less than 2 s before the fill."},
    {Rule::kInheritedListings, "inherited_listings",
     "A listing that may have missed a change is a miss, because directories have no version."},
    {Rule::kSharedVerifies, "shared_verifies",
     "With `shared: true`, every read compares the entry with the backend's version."},
    {Rule::kExpiryNotRearmed, "expiry_not_rearmed",
     "Neither a hit nor a copy to the near cache resets an entry's age or expiry time."},
    {Rule::kFilledAtBeforeBackend, "filled_at_before_backend",
     "An entry's age counts from before the backend call that produced it."},
    {Rule::kFutureExpired, "future_expired",
     "An entry with a fill time in the future is expired, because the wall clock has stepped back."},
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
      was_off_((rules_detail::rules_off.fetch_or(rules_detail::bit_of(rule), std::memory_order_seq_cst) &
                rules_detail::bit_of(rule)) != 0) {}

RuleSwitch::~RuleSwitch() {
  if (was_off_) return;
  rules_detail::rules_off.fetch_and(~rules_detail::bit_of(rule_), std::memory_order_seq_cst);
}

#endif

}  // namespace ragfs

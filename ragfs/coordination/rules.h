// Rule: the rules that keep cached reads from being stale.
//
// `rule_enabled(Rule::kStampCheck)` guards a check that a test can disable, to show that a stale read follows. A rule
// about the order of steps has an enumerator but no such guard. To break such a rule, a test applies a patch from
// tests/mutants.
// tests/support/rules/rule_catalog.cc states each rule in one sentence.
// Without RAGFS_TEST_HOOKS, rule_enabled() is the constant `true`.
// Thread-safety: all functions may be called from any thread.
#pragma once

#include <cstddef>
#include <cstdint>

#if defined(RAGFS_TEST_HOOKS)
#include <atomic>
#endif

namespace ragfs {

enum class Rule : uint8_t {
  // The rules for writers.
  kCommitWait,
  kWaitAgain,
  kWriterChecksEpoch,
  kParentListing,
  kWriteThroughAlone,
  kWriteThroughSameEpoch,
  kWriteThroughNoMark,
  // The rules for readers.
  kReadLease,
  kLeaseFromSend,
  kBypassOpenIntent,
  kStampCheck,
  kSubtreeCheck,
  kBothRecords,
  kStampBeforeRead,
  kJoinChecksRecords,
  kNoHitWithoutLog,
  kNoJoinWithoutLog,
  // The rules for the invalidation log.
  kExpiryInLog,
  kExpiryInvalidates,
  kGapRaisesFloor,
  kGapLearnsIntents,
  kLogId,
  kLogIncarnation,
  // The rules for the epoch record, which names the current log.
  kEpochWait,
  kReaderChecksEpoch,
  kActiveEpochOnly,
  kEntryEpoch,
  kNoLeaseWithoutRecord,
  // The rules for the marks of locks.
  kLockMarkCheck,
  kLockMarkKept,
  kLockMarkApart,
  kLockMarkOwn,
  // The rules for detecting processes with another log (presence locks), and for outside changes.
  kLockBeforeProbe,
  kForeignWriterWaits,
  kLapseRaisesFloor,
  kFreshPosition,
  // The remaining rules concern the objects that a mutation affects, links, errors, versions and clocks. The model
  // checker (tests/model) omits these rules.
  kFailedMutationCommits,
  kLateCallIntent,
  kGrandparentListing,
  kCreatedAncestors,
  kNoPutAfterAliasWrite,
  kStatPlainEntries,
  kNegativeTrueNotFound,
  kNegativeRecord,
  kRevalidate,
  kVersionBeforeBytes,
  kRestampIsFill,
  kScanStampBeforeList,
  kConfirmationStamp,
  kRacyTimestamp,
  kInheritedListings,
  kSharedVerifies,
  kExpiryNotRearmed,
  kFilledAtBeforeBackend,
  kFutureExpired,
};

inline constexpr size_t kRuleCount = static_cast<size_t>(Rule::kFutureExpired) + 1;

#if defined(RAGFS_TEST_HOOKS)

namespace rules_detail {
static_assert(kRuleCount <= 64);
inline std::atomic<uint64_t> rules_off{0};  // bit n: the n-th rule is disabled
constexpr uint64_t bit_of(Rule rule) { return uint64_t{1} << static_cast<size_t>(rule); }
}  // namespace rules_detail

// Returns false only while a test holds a RuleSwitch for the rule. Costs one relaxed atomic load.
inline bool rule_enabled(Rule rule) noexcept {
  return (rules_detail::rules_off.load(std::memory_order_relaxed) & rules_detail::bit_of(rule)) == 0;
}

#else

constexpr bool rule_enabled(Rule) noexcept { return true; }

#endif

}  // namespace ragfs

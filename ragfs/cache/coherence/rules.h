// Rule: the rules that keep cached reads from being stale (docs/design.md, section 3).
//
// `rule_enabled(Rule::kStampCheck)` marks a check that a test can skip, to show that a stale read follows. Rules about
// the order of steps have an enumerator but no such check; the patches in tests/mutants break them instead.
// tests/support/rules/rule_catalog.cc states each rule in one sentence.
// Without RAGFS_TEST_HOOKS, rule_enabled() is the constant `true`.
// Thread-safety: all functions may be called from any thread.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#if defined(RAGFS_TEST_HOOKS)
#include <atomic>
#endif

namespace ragfs {

enum class Rule : uint8_t {
  // A mutation (3.2)
  kRunningMark,
  kRecordBeforeUnmark,
  kClockAfterBackend,
  kFailedMutationRecords,
  kUnknownBackendKeepsRunning,
  kNoPutDuringLateCall,
  kMutationLockHeld,
  kRecordMaximum,
  kParentListing,
  kGrandparentListing,
  kCreatedAncestors,
  kNearErase,
  kLocalEraseAfterFills,
  // A read (3.3)
  kStampCheck,
  kSubtreeCheck,
  kLeafBeforeRoot,
  kRecordsBeforeGet,
  kEpochOnHit,
  kEpochAfterGet,
  kExpiryNotRearmed,
  kFilledAtBeforeBackend,
  kStatPlainEntries,
  kStatListingRecord,
  kNegativeTrueNotFound,
  kNegativeRecord,
  kNegativeAncestors,
  kNegativeEpoch,
  // A fill and a flight (3.4, 5)
  kFillCheck,
  kFillEpochAtStart,
  kNearRegisteredBeforeGet,
  kFlightRecords,
  kNoJoinWhileRunning,
  kFollowerRecheck,
  // Dropping records (3.5)
  kSecondErase,
  kRecordsSurviveFailedErase,
  kEraseDropsOwnRecord,
  kUnknownPutMarks,
  kDropOnlyUnmarked,
  kMarkUntilExpiry,
  kResurrectKeepsRecords,
  kSweepAfterFills,
  kSweepSeesRunning,
  kFoldParentFirst,
  // Restarts, failovers, lost invalidations (3.6)
  kLastWriter,
  kLastWriterOrder,
  kLastWriterCacheOff,
  kColdActivation,
  kMarkerNamedByRun,
  kMarkerIncarnation,
  kMarkerClock,
  kMarkerRecords,
  kMarkerMarks,
  kFreshRunId,
  kCloseDrains,
  kMarkerPromise,
  kEpochOnIncarnation,
  kEpochDropsOlderOnly,
  kClockKeptInRun,
  kRevalidate,
  kVersionBeforeBytes,
  kRestampIsFill,
  // Aliases (3.2), clocks, versions and other processes (3.6, 3.9). The model checker (tests/model) omits these rules.
  kNoPutAfterAliasWrite,
  kMarkerIdentities,
  kWarmVerify,
  kLastWriterLocation,
  kClockNotBack,
  kFutureExpired,
  kRacyTimestamp,
  kInheritedListings,
  kForeignPointer,
  kIdentityLock,
  kSharedVerifies,
  kOneDomain,
  kMarkerNeeded,
  kConfirmedPointer,
  kInheritedDiscard,
  kOwnPointer,
  kLocksFirst,
  kOverlappingRoots,
  kOverlappingLocks,
  kForkBypassesCache,
};

inline constexpr size_t kRuleCount = static_cast<size_t>(Rule::kForkBypassesCache) + 1;

#if defined(RAGFS_TEST_HOOKS)

namespace rules_detail {
// Bit n: the n-th rule is disabled.
inline std::array<std::atomic<uint64_t>, (kRuleCount + 63) / 64> rules_off{};
constexpr size_t word_of(Rule rule) { return static_cast<size_t>(rule) / 64; }
constexpr uint64_t bit_of(Rule rule) { return uint64_t{1} << static_cast<size_t>(rule) % 64; }
}  // namespace rules_detail

// One relaxed load. False only while a test holds a RuleSwitch for the rule.
inline bool rule_enabled(Rule rule) noexcept {
  const uint64_t off = rules_detail::rules_off[rules_detail::word_of(rule)].load(std::memory_order_relaxed);
  return (off & rules_detail::bit_of(rule)) == 0;
}

#else

constexpr bool rule_enabled(Rule) noexcept { return true; }

#endif

}  // namespace ragfs

// The rules that have a scenario in rule_scenarios.h. A coverage test checks that no rule is left without one.
//
// Thread-safety: a constant.
#pragma once

#include <array>

#include "ragfs/cache/coherence/rules.h"

namespace ragfs {

inline constexpr std::array kRecoveryRules{
    Rule::kLastWriter,        Rule::kLastWriterOrder,   Rule::kLastWriterCacheOff, Rule::kColdActivation,
    Rule::kMarkerNamedByRun,  Rule::kMarkerIncarnation, Rule::kMarkerClock,        Rule::kMarkerRecords,
    Rule::kMarkerMarks,       Rule::kCloseDrains,       Rule::kMarkerPromise,      Rule::kRestampIsFill,
    Rule::kMarkerIdentities,  Rule::kWarmVerify,        Rule::kLastWriterLocation, Rule::kClockNotBack,
    Rule::kInheritedListings, Rule::kForeignPointer,    Rule::kIdentityLock,       Rule::kSharedVerifies,
    Rule::kOneDomain,         Rule::kMarkerNeeded,      Rule::kConfirmedPointer,   Rule::kInheritedDiscard,
    Rule::kOwnPointer,        Rule::kLocksFirst,        Rule::kOverlappingRoots,   Rule::kOverlappingLocks,
    Rule::kForkBypassesCache};

}  // namespace ragfs

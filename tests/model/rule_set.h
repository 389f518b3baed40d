// RuleSet: the rules of ragfs/cache/coherence/rules.h that are enabled in one exploration.
//
// It records which rules were queried, so that a test can check that the model implements a rule.
// Thread safety: not thread-safe, because enabled() modifies that record.
#pragma once

#include <cstdint>

#include "ragfs/cache/coherence/rules.h"

namespace ragfs::model {

class RuleSet {
 public:
  // The rules of the implementation: all except the follower's recheck, which is unnecessary and costs a second backend
  // read.
  static RuleSet as_designed() { return RuleSet(~uint64_t{0}).without(Rule::kFollowerRecheck); }

  RuleSet without(Rule rule) const { return RuleSet(enabled_ & ~bit(rule)); }
  RuleSet with(Rule rule) const { return RuleSet(enabled_ | bit(rule)); }

  bool enabled(Rule rule) const {
    queried_ |= bit(rule);
    return (enabled_ & bit(rule)) != 0;
  }
  bool was_queried(Rule rule) const { return (queried_ & bit(rule)) != 0; }

 private:
  explicit RuleSet(uint64_t mask) : enabled_(mask) {}
  static constexpr uint64_t bit(Rule rule) { return uint64_t{1} << static_cast<unsigned>(rule); }

  uint64_t enabled_;
  mutable uint64_t queried_ = 0;
};

}  // namespace ragfs::model

// The names and descriptions of the coherence rules, and RuleSwitch, which disables a rule for a test.
//
// Thread-safety: all functions may be called from any thread.
#pragma once

#include <array>
#include <optional>
#include <string_view>

#include "ragfs/coordination/rules.h"

namespace ragfs {

struct RuleInfo {
  Rule rule;
  std::string_view name;      // as in docs/internals/consistency.md, scripts and mutant patches
  std::string_view sentence;  // what the rule requires
};

// In the order of the enum.
const std::array<RuleInfo, kRuleCount>& rules();
const RuleInfo& rule_info(Rule rule);
std::optional<Rule> find_rule(std::string_view name);
// True if tests/model has a switch for the rule.
constexpr bool is_modelled(Rule rule) { return rule <= Rule::kFreshPosition; }

#if defined(RAGFS_TEST_HOOKS)

// Disables one rule in the whole process during its lifetime. Create and destroy it while no cache call is running.
// Switches of the same rule may nest.
class RuleSwitch {
 public:
  explicit RuleSwitch(Rule rule) noexcept;
  ~RuleSwitch();
  RuleSwitch(const RuleSwitch&) = delete;
  RuleSwitch& operator=(const RuleSwitch&) = delete;

 private:
  const Rule rule_;
  const bool was_off_;
};

#endif

}  // namespace ragfs

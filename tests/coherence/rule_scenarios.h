// RuleScenario: a function that produces a stale result if its rule is disabled, for rules that scripts cannot test.
//
// rule_switch_test.cc runs each with and without its rule.
// Thread-safety: one scenario at a time in a process.
#pragma once

#include <functional>
#include <vector>

#include "ragfs/coordination/rules.h"

namespace ragfs {

struct RuleScenario {
  Rule rule;
  std::function<bool()> is_stale;
};

// One process: aliases, versions and clocks.
std::vector<RuleScenario> cache_rule_scenarios();
// Several nodes: leases, epochs and presence locks.
std::vector<RuleScenario> node_rule_scenarios();

}  // namespace ragfs

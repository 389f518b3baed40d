// explore: searches all states of a scenario of the single-writer protocol for a stale read.
//
// Thread safety: concurrent calls need separate RuleSets.
#pragma once

#include <cstdint>
#include <string_view>

#include "tests/model/breadth_first_search.h"
#include "tests/model/rule_set.h"
#include "tests/model/scenario.h"

namespace ragfs::model {

// Explores `scenario` under `rules`. Stops after visiting more than `max_states` states.
SearchResult explore(const Scenario& scenario, const RuleSet& rules, uint64_t max_states);

std::string_view verdict_name(Verdict verdict);

}  // namespace ragfs::model

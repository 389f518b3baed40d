// explore: breadth-first search of all states of a scenario, so the first stale read found has a shortest trace.
//
// The visited set stores 64-bit fingerprints. With 10^8 states, the probability of any collision is about 3 in 10^4.
// Memory use is about 22 bytes per state, plus the full states in the queue.
// Thread safety: concurrent calls need separate RuleSets.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "tests/model/rule_set.h"
#include "tests/model/scenario.h"

namespace ragfs::model {

enum class Verdict : uint8_t {
  kSafe,          // all reachable states were visited and no read was stale
  kStale,         // a stale read was found
  kLimitReached,  // the search stopped at max_states without a result
};

struct SearchResult {
  Verdict verdict = Verdict::kLimitReached;
  uint64_t states = 0;
  uint32_t depth = 0;  // depth of the state space, or the number of steps to the stale read
  double seconds = 0;
  std::vector<std::string> trace;  // the initial state, then one line for each step to the stale read
};

// Explores `scenario` under `rules`. Stops after visiting more than `max_states` states.
SearchResult explore(const Scenario& scenario, const RuleSet& rules, uint64_t max_states);

std::string_view verdict_name(Verdict verdict);

}  // namespace ragfs::model

// InterleavingCoverage: the set of thread switches that a script search has seen so far.
//
// A switch is identified by the locations before and after it, including each location's kind of step and injected
// effects. Like a coverage-guided fuzzer, the search keeps the scripts that add to this set.
// Thread safety: not thread-safe.
#pragma once

#include <cstdint>
#include <unordered_set>

#include "tools/stress/simulation.h"

namespace ragfs::stress {

class InterleavingCoverage {
 public:
  // Adds the switches in `report`, the result of simulating `script`. Returns true if any of them is new.
  bool add(const Script& script, const SimulationReport& report);

 private:
  std::unordered_set<uint64_t> seen_;  // bounded by the number of points, operation kinds and effects
};

}  // namespace ragfs::stress

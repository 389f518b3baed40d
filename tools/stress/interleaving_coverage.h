// Meetings: which pairs of places two threads have passed one right after the other, in all that was told so far.
//
// For: a search that goes on from scripts in which threads met as never before, as fuzzers go on from inputs that reach
// new code. What a place was about counts too: the operation, and an incident there.
// Thread-safety: none; one search owns it.
#pragma once

#include <cstdint>
#include <unordered_set>

#include "tools/stress/simulation.h"

namespace ragfs::stress {

class Meetings {
 public:
  // True if the telling had one that none before had. `report` is that of `script`.
  bool add(const Script& script, const SimulationReport& report);

 private:
  std::unordered_set<uint64_t> seen_;  // bounded: there are some hundred points and twenty operations
};

}  // namespace ragfs::stress

// simulate: runs a script against the real cache, one thread at a time, and checks every result.
//
// The provider and the backend are fakes that inject the script's faults. DeterministicScheduler controls time and
// thread order, so a script always gives the same report. After each run, all paths are verified while suspended
// threads are still paused. After the last run they are verified three more times: when all threads have finished, when
// invalidations have drained, and when delayed provider writes have been applied.
// Thread safety: one simulation at a time in a process.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "tools/stress/oracle.h"
#include "tools/stress/script.h"

namespace ragfs::stress {

struct SimulationReport {
  std::optional<Violation> violation;        // the first violation, which ends the simulation
  std::vector<std::vector<Location>> trace;  // for each run, the locations in the order reached
  uint64_t switches = 0;                     // the number of thread switches
};

// Errors: not_supported without RAGFS_TEST_HOOKS; invalid_argument for an invalid script; io.
Result<SimulationReport> simulate(const Script& script);

}  // namespace ragfs::stress

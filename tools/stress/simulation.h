// simulate: tells a script to the real cache, one thread at a time, and judges every answer.
//
// The cache is the one that users have; the provider and the backend under it do what the script says. Time and order
// are those of DeterministicScheduler, so the same script gives the same report each time. After the steps of a run
// everything that they touched is read: while threads still stand, when all is settled, and when what was late has
// landed. Only where pause points are compiled in (RAGFS_TEST_HOOKS); elsewhere the error is not_supported.
// Thread-safety: one simulation at a time in a process.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "tools/stress/oracle.h"
#include "tools/stress/script.h"

namespace ragfs::stress {

struct SimulationReport {
  std::optional<Violation> violation;     // the first; the script ends with it
  std::vector<std::vector<Place>> trace;  // by run: each place, in the order in which it was reached
  uint64_t switches = 0;                  // of threads
};

// Errors: not_supported; those of a directory for the state of runs.
Result<SimulationReport> simulate(const Script& script);

}  // namespace ragfs::stress

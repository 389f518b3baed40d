// run_stress: threads read and mutate through the cache over everything that fails; the oracle judges every answer.
//
// A run is told by its setting, its configuration and its seed: each thread's operations and the faults' draws follow
// from it. How the threads interleave does not; where pause points are compiled in, threads stop at them for a moment,
// drawn at random, which makes rare interleavings common. A failure found here has outlines, from which
// search_scripts() makes a short script that fails each time. Not for: measuring speed.
// Thread-safety: one run at a time in a process (pause points are the process's).
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "tools/stress/oracle.h"
#include "tools/stress/script.h"
#include "tools/stress/setting.h"

namespace ragfs::stress {

// What a run has done so far. May lie in memory that other processes see.
struct StressCounts {
  std::atomic<uint64_t> operations{0};
  std::atomic<uint64_t> mutations{0};
  std::atomic<uint64_t> violations{0};
};

struct StressConfig {
  uint64_t seed = 1;
  uint32_t threads = 8;           // 1 to 32
  uint64_t operations = 100'000;  // of all threads together; 0 = until the deadline, or until `beside` returns
  Deadline deadline;              // ends the run early
  bool disturb = true;            // stop at pause points, at random
  // What is done to the engine meanwhile, on the calling thread. When it returns the run ends, if it has not by then.
  std::function<void(Stack& stack)> while_running;
  // Called about every second from the calling thread, with the operations done. May be empty.
  std::function<void(uint64_t done)> progress;
  // The stack has objects of earlier processes and leaves some to a later one: everything is looked at while the work
  // begins, instead of after it, and faults go on to the end.
  bool between_restarts = false;
  int64_t hang_timeout_ms = 60'000;  // of a run of many processes: a process that does nothing for so long hangs
  StressCounts* counts = nullptr;    // where to count; nullptr = in the report alone

  // Errors: config, naming field, value and what is allowed.
  Result<void> validate() const;
};

// Of a run of many (restarts.h).
struct RestartReport {
  uint64_t begun = 0;
  uint64_t killed = 0;
  uint64_t warm = 0;                     // went on with the epoch of the process before
  uint64_t delayed_across_restarts = 0;  // provider writes of earlier processes
};

struct StressReport {
  std::string setting;
  uint64_t seed = 0;
  uint64_t operations = 0;
  uint64_t mutations = 0;
  uint64_t hits = 0;             // files, listings, stat and absence answered by the cache
  uint64_t provider_faults = 0;  // injected
  uint64_t delayed_writes = 0;   // provider and backend writes that landed after a timeout
  uint64_t new_epochs = 0;
  uint64_t read_ahead = 0;  // objects
  RestartReport restarts;   // all 0 in a run of one process
  int64_t elapsed_ms = 0;
  uint64_t violations = 0;
  std::optional<Violation> first;
  std::vector<std::string> history;  // the last operations around the first violation, in the order of their ends
  std::vector<Script> outlines;      // of them (outline.h)

  bool passed() const { return violations == 0; }
  std::string text() const;
  // What the parts of `stack` have counted up to now.
  void read_counters(Stack& stack);
};

// Errors: config, and those of building the stack. A violation is no error: see the report.
Result<StressReport> run_stress(const StressSetting& setting, const StressConfig& config);
// The same over a stack that was built from the setting. `config` must be valid.
StressReport run_over(Stack& stack, const StressSetting& setting, const StressConfig& config);

}  // namespace ragfs::stress

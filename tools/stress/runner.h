// run_stress: threads read and write through the cache while faults are injected, and the oracle checks every result.
//
// The setting, configuration and seed determine each thread's operations and the sequence of fault decisions, but not
// the thread interleaving. A failed run reports outlines, from which search_scripts() can derive a short, deterministic
// reproduction. This is not a benchmark.
// Thread safety: one run at a time in a process, because pause points are global.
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

// Progress counters of a run. They may be in memory that is shared with other processes.
struct StressCounts {
  std::atomic<uint64_t> operations{0};
  std::atomic<uint64_t> mutations{0};
  std::atomic<uint64_t> violations{0};
};

struct StressConfig {
  uint64_t seed = 1;
  uint32_t threads = 8;           // 1 to 32
  uint64_t operations = 100'000;  // total of all threads; 0 = until the deadline or until `while_running` returns
  Deadline deadline;              // ends the run early
  bool jitter = true;             // pause randomly at pause points (jitter.h)
  // Optional. Runs on the calling thread during the workload, for example to inject an outage. The workload stops when
  // it returns.
  std::function<void(Stack& stack)> while_running;
  // Optional. Called about once a second on the calling thread, with the number of completed operations.
  std::function<void(uint64_t done)> progress;
  // Set if this is one process of a restart test. All paths are then verified at the start instead of the end, and
  // faults stay enabled throughout.
  bool between_restarts = false;
  int64_t hang_timeout_ms = 60'000;  // in a restart test, fail if a process makes no progress for this long
  StressCounts* counts = nullptr;    // optional external counters

  // Errors: config, naming the invalid field.
  Result<void> validate() const;
};

// Process counts of a restart test (restarts.h).
struct RestartReport {
  uint64_t started = 0;
  uint64_t killed = 0;
  uint64_t delayed_across_restarts = 0;  // provider writes that took effect in a later process
};

struct StressReport {
  std::string setting;
  uint64_t seed = 0;
  uint64_t operations = 0;
  uint64_t mutations = 0;
  uint64_t hits = 0;             // file, listing, stat and negative cache hits
  uint64_t provider_faults = 0;  // injected
  uint64_t delayed_writes = 0;   // provider and backend writes that took effect after a timeout
  uint64_t revalidated = 0;      // entries that were reused after a version check
  uint64_t prefetched = 0;       // prefetched entries
  RestartReport restarts;        // all zero unless this is a restart test
  int64_t elapsed_ms = 0;
  uint64_t violations = 0;
  std::optional<Violation> first_violation;
  std::vector<std::string> history;  // the last operations related to the first violation, in completion order
  std::vector<Script> outlines;      // derived from those operations (outline.h)

  bool passed() const { return violations == 0; }
  std::string text() const;
  // Copies the current counter values from `stack`.
  void read_counters(Stack& stack);
};

// A violation is not an error; check StressReport::passed(). Errors: config, and those of Stack::build().
Result<StressReport> run_stress(const StressSetting& setting, const StressConfig& config);
// Like run_stress(), on a stack that was built from `setting`. `config` must be valid.
StressReport run_on_stack(Stack& stack, const StressSetting& setting, const StressConfig& config);

}  // namespace ragfs::stress

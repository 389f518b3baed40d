// run_writer_process(): what one process of a run of many processes does, from its start to its end (restarts.h).
//
// What it counts lies in memory that the parent sees, so that what a killed process did counts too.
// Not for: deciding how processes follow each other. Thread-safety: once in a process, on its only thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>

#include "tools/stress/runner.h"

namespace ragfs::stress {

enum class ProcessStep : uint8_t { starts, works, has_worked, closes };

struct ProcessPlan {
  uint64_t number = 0;
  uint64_t seed = 0;
  uint64_t operations = 0;  // then it ends
  // Every call to the provider fails until so many operations are done; 0 = none does.
  uint64_t without_provider = 0;
  bool closes_at_work = false;     // threads go on during the close, and for a moment after it
  uint64_t works_after_close = 0;  // operations past the cache, after a quiet close
  bool looks_only = false;         // at everything, without faults
  // Killed from outside, so long after it came to this step; one that has worked goes on until then.
  std::optional<ProcessStep> killed_at;
  int64_t killed_after_us = 0;
};

// Zeroed memory is one that has counted nothing.
struct ProcessCounts {
  StressCounts all;  // of all processes together
  // Of the present process:
  std::atomic<ProcessStep> step;
  std::atomic<bool> warm;
  std::atomic<uint64_t> hits;
  std::atomic<uint64_t> provider_faults;
  std::atomic<uint64_t> delayed_writes;
  std::atomic<uint64_t> delayed_across_restarts;
  std::atomic<uint64_t> new_epochs;
  std::atomic<uint64_t> read_ahead;

  void begin_process();
  void publish(Stack& stack);
  void add_to(StressReport& report) const;
};

// Exit statuses.
inline constexpr int kProcessPassed = 0;
inline constexpr int kProcessSawViolation = 3;
inline constexpr int kProcessFailed = 4;

// What the parent has to be told is left in *text: the violation, or what failed.
int run_writer_process(const StressSetting& setting, const StressConfig& config, const ProcessPlan& plan,
                       ProcessCounts& counts, std::string* text);
// What a process left in `text` that ended with kProcessSawViolation: adds the history and the outlines.
void read_told(const std::string& text, StressReport& report);

}  // namespace ragfs::stress

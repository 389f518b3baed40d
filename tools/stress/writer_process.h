// run_writer_process(): the body of one child process of a restart test (restarts.h).
//
// The counters are in memory shared with the parent, so the work of a killed process is counted too.
// Thread safety: call it once per process, while the process has only one thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>

#include "tools/stress/runner.h"

namespace ragfs::stress {

enum class ProcessPhase : uint8_t { starting, working, workload_done, closing };

// The parent's random choices for one process.
struct ProcessPlan {
  uint64_t number = 0;
  uint64_t seed = 0;
  uint64_t operations = 0;  // the workload ends after this many
  // The provider is offline for this many operations after the start.
  uint64_t outage_operations = 0;
  bool verify_only = false;  // only verify all paths, with faults disabled
  // If set, the parent kills the process kill_delay_us after it reaches this phase. For workload_done, the threads keep
  // working until the kill.
  std::optional<ProcessPhase> kill_phase;
  int64_t kill_delay_us = 0;
};

// Counters in shared memory. All-zero bytes are a valid initial state.
struct ProcessCounts {
  StressCounts all;  // totals of all processes
  // The remaining fields describe the current process.
  std::atomic<ProcessPhase> phase;
  std::atomic<uint64_t> hits;
  std::atomic<uint64_t> provider_faults;
  std::atomic<uint64_t> delayed_writes;
  std::atomic<uint64_t> delayed_across_restarts;
  std::atomic<uint64_t> revalidated;
  std::atomic<uint64_t> prefetched;

  void begin_process();
  void publish(Stack& stack);
  void add_to(StressReport& report) const;
};

// Exit statuses.
inline constexpr int kProcessPassed = 0;
inline constexpr int kProcessSawViolation = 3;
inline constexpr int kProcessFailed = 4;

// Returns the exit status. Unless the process passed, stores the violation report or the error in `*text`.
int run_writer_process(const StressSetting& setting, const StressConfig& config, const ProcessPlan& plan,
                       ProcessCounts& counts, std::string* text);
// Adds the history and outlines in `text`, from a process that exited with kProcessSawViolation, to `report`.
void parse_violation_report(const std::string& text, StressReport& report);

}  // namespace ragfs::stress

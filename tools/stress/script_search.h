// search_scripts: generates random scripts until one produces a violation, and then shrinks that script.
//
// Each script first runs as generated, which yields a trace of the locations that its threads reach. It then runs
// several more times with random injections at those locations. Scripts that produce new thread switches
// (interleaving_coverage.h) are kept and mutated further. The seed determines the result.
// Threads run one at a time, so this cannot find memory-ordering bugs; use run_stress() for those.
// Thread safety: one search at a time in a process.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "tools/stress/simulation.h"

namespace ragfs::stress {

struct SearchConfig {
  uint64_t seed = 1;
  uint64_t max_scripts = 10'000;  // each variation of a script counts
  Deadline deadline;
  // Optional initial scripts to mutate. With `corpus_only`, no scripts are generated from scratch.
  std::vector<Script> corpus;
  bool corpus_only = false;
};

// A failing script and its violation.
struct Finding {
  Script script;
  Violation violation;

  std::string text() const { return script.text() + violation.text(); }
};

struct SearchReport {
  uint64_t scripts_run = 0;  // before the first failure, if any
  std::optional<Finding> found;
  size_t steps_before_shrinking = 0;

  std::string text() const { return found ? found->text() : ""; }
};

// Errors: those of simulate().
Result<SearchReport> search_scripts(const SearchConfig& config);

// Searches for a short script that reproduces a stress failure, starting from the outlines in its report.
Result<SearchReport> search_outlines(std::vector<Script> outlines, uint64_t seed, Deadline deadline);

}  // namespace ragfs::stress

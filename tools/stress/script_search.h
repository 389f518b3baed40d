// search_scripts: draws small scripts until one of them goes wrong, and makes that one as short as it can be.
//
// For: finding what no test was written for, and telling it so that somebody can follow. Each script is told once as it
// is, which shows the places that its threads pass; then some times with incidents at places drawn from those. The
// search goes on from scripts in which threads met as never before. What is found follows from the seed.
// Not for: load and memory order (run_stress).
// Thread-safety: one search at a time in a process.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "tools/stress/simulation.h"

namespace ragfs::stress {

struct SearchConfig {
  uint64_t seed = 1;
  uint64_t max_scripts = 10'000;  // at most; each one told with other incidents counts
  Deadline deadline;
  // What to go on from; with `only_known` no script begins with nothing. May be empty.
  std::vector<Script> corpus;
  bool corpus_only = false;
};

// A script that goes wrong, and what goes wrong in it.
struct Finding {
  Script script;
  Violation violation;

  std::string text() const { return script.text() + violation.text(); }
};

struct SearchReport {
  uint64_t scripts_run = 0;  // until the first that went wrong, or all
  std::optional<Finding> found;
  size_t steps_before_shrinking = 0;  // of what was found, before it was made shorter

  std::string text() const { return found ? found->text() : ""; }
};

// Errors: those of simulate().
Result<SearchReport> search_scripts(const SearchConfig& config);

// For a short script that goes wrong as a run of threads did, whose report has these outlines.
Result<SearchReport> search_outlines(std::vector<Script> outlines, uint64_t seed, Deadline deadline);

}  // namespace ragfs::stress

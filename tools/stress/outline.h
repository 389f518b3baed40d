// Outlines: what a run of threads did around a wrong answer, as scripts that a search can begin with.
//
// How threads met in the run is lost with it. What they did is known, and most of it has nothing to do with the
// failure: an outline keeps the last few operations on what was wrong, on the paths of scripts. It need not go wrong
// itself; search_scripts() finds the moments at which it does, and what it can do without.
// Thread-safety: a function of its arguments.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "tools/stress/script.h"
#include "tools/stress/setting.h"

namespace ragfs::stress {

struct DoneOperation {
  Operation op;
  uint64_t start = 0;  // of the oracle's sequence
  uint64_t end = 0;
  uint32_t thread = 0;
  std::string answer;
};

// `wrong` is the path of the wrong answer; `done` what was done on it, above and below it, by end. The shortest outline
// comes first. If nothing was done there, a read and a mutation are made up.
std::vector<Script> make_outlines(const Oracle& oracle, const StressSetting& setting, size_t wrong,
                                  std::vector<DoneOperation> done);

}  // namespace ragfs::stress

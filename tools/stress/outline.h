// Outlines: scripts that approximate a stress failure and serve as starting points for search_scripts().
//
// The thread interleaving of a failed stress run is unknown, but its operations are logged. An outline contains the
// last few operations related to the failed path, mapped to the small set of paths that scripts use. It need not fail
// by itself: the search looks for a failing interleaving and then removes unnecessary steps.
// Thread safety: make_outlines() may be called from any thread.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "tools/stress/script.h"
#include "tools/stress/setting.h"

namespace ragfs::stress {

struct CompletedOperation {
  Operation op;
  uint64_t start = 0;  // oracle sequence numbers
  uint64_t end = 0;
  uint32_t thread = 0;
  std::string status;
};

// Returns outlines, shortest first. `operations` are those on `failed_path`, its ancestors and its descendants, sorted
// by end. If there are none, the outline consists of a read and an append.
std::vector<Script> make_outlines(const Oracle& oracle, const StressSetting& setting, size_t failed_path,
                                  std::vector<CompletedOperation> operations);

}  // namespace ragfs::stress

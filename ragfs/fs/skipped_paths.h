// SkippedPaths: collects the paths that a walk skips for lack of permission, for a reply of bounded size.
// Thread safety: belongs to one thread.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

struct SkippedPaths {
  static constexpr size_t kMaxPaths = 1'000;

  std::vector<std::string> paths;  // the first kMaxPaths, in the order of the walk
  uint64_t count = 0;              // all of them

  // Returns the `on_unreadable` of a walk. This object must outlive the walk.
  UnreadableSink sink() {
    return [this](PathView path) {
      if (count++ < kMaxPaths) paths.emplace_back(path.text());
    };
  }
};

}  // namespace ragfs

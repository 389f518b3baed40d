// PathMapping: translates paths between the tree that the user selected and the tree of a running process.
//
// The two can mount the same storage at different paths: `--root DIR` shows DIR at /, and OpenViking mounts it at
// /local. Thread safety: a value type.
#pragma once

#include <optional>
#include <vector>

#include "ragfs/path.h"

namespace ragfs::cli {

class PathMapping {
 public:
  // Returns the mapping that changes no path.
  static PathMapping identity();

  // Records that the process shows the user's mount `own` at `remote`.
  void add(Path own, Path remote);
  bool empty() const { return pairs_.empty(); }

  // Returns the smallest subtree of the process that contains all that it serves of the subtree `own`, if there is any.
  std::optional<Path> to_remote(PathView own) const;
  // Returns nothing for a path in a mount that only the process has.
  std::optional<Path> from_remote(PathView remote) const;

 private:
  struct Pair {
    Path own;
    Path remote;
  };
  // Translates `path` by the innermost mount that contains it.
  std::optional<Path> translate(PathView path, Path Pair::* from, Path Pair::* to) const;

  std::vector<Pair> pairs_;
};

}  // namespace ragfs::cli

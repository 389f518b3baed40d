// StoredDigests: the DigestCache of `import` and `export`, kept in the state directory with one file for each tree.
//
// The file only saves downloads, so a failure to read or write it is ignored.
// Thread safety: locate() may be called from any thread.
#pragma once

#include <string>

#include "ragfs/cache/prefetch/state_dir.h"
#include "ragfs/fs/tree_compare.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::cli {

class StoredDigests {
 public:
  struct File {
    ComparedTree mount;
    PathView path;  // relative to the mount
  };

  // Loads the digests. `instance` must outlive this object, and keep its mounts.
  explicit StoredDigests(const Instance& instance);

  // The result borrows `path`. Errors: mount_point_not_found.
  Result<File> locate(PathView path);
  void save();

 private:
  const Instance& instance_;
  const StateDir directory_;
  const Path file_;  // in `directory_`
  DigestCache digests_;
};

}  // namespace ragfs::cli

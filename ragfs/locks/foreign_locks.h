// ForeignLocks: the lock files of another program whose storage overlaps the tree of an Instance.
//
// The name of a lock file depends on the path under which that program knows the locked file, and its lock of a
// directory can lie above the root of our mount. Such locks therefore need a PathLocks object of their own, with that
// program's paths. PathLockFileSystem takes them.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "ragfs/locks/path_locks.h"

namespace ragfs {

// The part of our tree that is also in the other program's storage.
struct ForeignTree {
  // Returns the other program's path for `path`, which must be at or below `root`. Errors: invalid_path.
  Result<Path> translate(PathView path) const { return Path::concat(foreign_root, path.relative_to(root)); }
  // Like PathLocks::hold(), for our paths at or below `root`. The result must not outlive `locks`.
  Result<PathLocks::Guard> hold(std::span<const PathLockRequest> requests, int64_t timeout_ms, bool make_parents) const;

  std::shared_ptr<PathLocks> locks;
  Path root = {};
  Path foreign_root = {};  // the other program's path for `root`
  // The other program encrypts these files in a way that our mount does not, so we may only remove them.
  bool needs_own_mount = false;
};

class ForeignLocks {
 public:
  virtual ~ForeignLocks() = default;

  // Returns for each request the trees that contain its path, the outermost first. Errors: those of the storage.
  virtual Result<std::vector<std::vector<ForeignTree>>> find(const Context& ctx,
                                                             std::span<const PathLockRequest> requests) = 0;
};

}  // namespace ragfs

// ManagedMount: one mount in the list of a CacheManager, which its reports and commands work on.
//
// Thread-safety: a value type. Its file system may be used from any thread.
#pragma once

#include <functional>
#include <memory>
#include <span>

#include "ragfs/error.h"
#include "ragfs/path.h"

namespace ragfs {

class OperationStats;
class ReopeningFileSystem;

struct ManagedMount {
  Path path;
  std::shared_ptr<ReopeningFileSystem> file_system;
  bool uses_cache = false;
  std::shared_ptr<const OperationStats> backend_calls = {};
};

// Calls `visit` for the mount that contains the absolute `path`, and passes the path relative to that mount. Then calls
// `visit` for each mount below `path`, and passes that mount's root.
// Errors: the first error of `visit`, which ends the iteration.
Result<void> for_each_mount(std::span<const ManagedMount> mounts, PathView path,
                            const std::function<Result<void>(const ManagedMount&, PathView)>& visit);

}  // namespace ragfs

#include "ragfs/locks/foreign_locks.h"

#include <utility>
#include <vector>

#include "ragfs/base/result_macros.h"

namespace ragfs {

Result<PathLocks::Guard> ForeignTree::hold(std::span<const PathLockRequest> requests, int64_t timeout_ms,
                                           bool make_parents) const {
  std::vector<Path> paths;
  paths.reserve(requests.size());  // `translated` points into the elements
  std::vector<PathLockRequest> translated;
  for (const PathLockRequest& request : requests) {
    RAGFS_ASSIGN_OR_RETURN(Path path, translate(request.path));
    translated.push_back({paths.emplace_back(std::move(path)), request.kind});
  }
  return locks->hold(translated, timeout_ms, make_parents);
}

}  // namespace ragfs

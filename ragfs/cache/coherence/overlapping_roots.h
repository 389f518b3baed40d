// OverlappingRoots: the identities that are mounted in this process, and which of them lie in one another.
//
// One configuration names the files of such mounts alike (nested_roots.h). Clients that know nothing of each other
// cannot: each names them by its own root, and a mutation through one would tell the other's objects nothing. So
// neither is served from the cache as long as both are mounted, and what was cached before is refused afterwards.
// Not for: other processes (lives/identity_lock.h). Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "ragfs/base/sync.h"

namespace ragfs {

struct BackendDomain;

class OverlappingRoots {
 public:
  // `refuse`: everything that was cached of an identity until now.
  explicit OverlappingRoots(std::function<void(const BackendDomain&)> refuse) : refuse_(std::move(refuse)) {}

  // One more mount of it, which has served and changed nothing yet; and one less, which does not any more.
  void mounted(const std::shared_ptr<BackendDomain>& backend);
  void unmounted(BackendDomain& backend);

 private:
  struct Root {
    std::weak_ptr<BackendDomain> backend;
    size_t mounts = 0;
    bool changed_untold = false;  // it may have been, by another name, since it was cached
  };
  const std::function<void(const BackendDomain&)> refuse_;
  Mutex mutex_;
  // Also those that were mounted once, as their objects may be there still: until the domain lets them go.
  std::vector<Root> roots_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs

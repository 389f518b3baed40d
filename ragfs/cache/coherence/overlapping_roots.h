// OverlappingRoots: detects mounted backend identities of this process that contain one another.
//
// Mounts of one configuration share an identity in that case (nested_roots.h), but those of independent clients do not.
// A mutation through one identity would then leave the other's entries stale. So neither is served from the cache while
// both are mounted, and their earlier entries are invalidated. For other processes, see recovery/identity_lock.h.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "ragfs/base/sync.h"

namespace ragfs {

struct BackendDomain;

class OverlappingRoots {
 public:
  // `invalidate` must invalidate all existing entries of an identity.
  explicit OverlappingRoots(std::function<void(const BackendDomain&)> invalidate)
      : invalidate_(std::move(invalidate)) {}

  // Call these before a mount's first operation and after its last one.
  void mounted(const std::shared_ptr<BackendDomain>& backend);
  void unmounted(BackendDomain& backend);

 private:
  struct Root {
    std::weak_ptr<BackendDomain> backend;
    size_t mounts = 0;
    bool may_be_stale = false;  // files may have been changed through an overlapping identity
  };
  const std::function<void(const BackendDomain&)> invalidate_;
  Mutex mutex_;
  // Unmounted identities stay here until the BackendRegistry drops them, because their entries may still be cached.
  std::vector<Root> roots_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs

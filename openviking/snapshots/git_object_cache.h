// GitObjectCache: keeps the most recently read Git objects of a bucket in memory.
//
// An object never changes, because its ID is the hash of its content, so the cache needs no invalidation. A whole
// repository can be deleted, though. GitStore therefore asks the storage before it uses any cached object.
// Thread-safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <cstddef>
#include <list>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>

#include "openviking/snapshots/git_objects.h"
#include "ragfs/base/sync.h"

namespace ragfs::openviking {

using SharedGitObject = std::shared_ptr<const GitObject>;

class GitObjectCache {
 public:
  static constexpr size_t kDefaultCapacityBytes = size_t{64} << 20;

  explicit GitObjectCache(size_t capacity_bytes = kDefaultCapacityBytes) : capacity_bytes_(capacity_bytes) {}

  // Returns nullptr for a miss. Accounts share no objects, so that none can read another's by its ID.
  SharedGitObject find(std::string_view account, const Oid& oid);
  // Evicts the least recently used objects. Ignores an object that would take more than a quarter of the capacity.
  void insert(std::string_view account, const Oid& oid, SharedGitObject object);

 private:
  struct Entry {
    std::string key;
    SharedGitObject object;
    size_t size_bytes = 0;
  };

  const size_t capacity_bytes_;
  Mutex mutex_;
  std::list<Entry> entries_ RAGFS_GUARDED_BY(mutex_);  // the most recently used first
  std::unordered_map<std::string_view, std::list<Entry>::iterator> by_key_ RAGFS_GUARDED_BY(mutex_);
  size_t size_bytes_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs::openviking

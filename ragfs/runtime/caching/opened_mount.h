// OpenedMount: a backend that is open but not yet mounted. The steps of the start-up add their results to it.
//
// Thread-safety: belongs to the thread that mounts the backend.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "ragfs/backend.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/fs/operation_stats.h"
#include "ragfs/path.h"

namespace ragfs {

class ReopeningFileSystem;
class SoleWriterLock;

struct OpenedMount {
  MountConfig config;
  Path path;
  std::shared_ptr<Backend> backend;
  // True if the mount is added to a running Instance. Its entries are then revalidated once: the cache may hold entries
  // from an earlier mount of the same storage, and other programs may have changed the files since then.
  bool is_added_after_start = false;
  // True if the instance changes only the lock files of this mount. It then needs no root key, and promotes no backup.
  bool is_only_for_locks = false;
  // The end of the upgrade period, if there is one. Until that time, OpenViking's own module may write the storage too,
  // so every hit is revalidated.
  std::optional<Deadline> upgrade_period_end = {};

  // Set by Instance::add_cache(); see MountCacheConfig.
  std::function<bool(PathView)> is_in_lock_set = {};
  // CacheManager::wrap() sets the next three fields. It is not called for a control backend, such as queuefs.
  std::shared_ptr<ReopeningFileSystem> cache = {};
  std::shared_ptr<const OperationStats> backend_calls = {};
  bool uses_cache = false;
  // Set by Instance::add_cache() if only one process may write the mount.
  std::shared_ptr<SoleWriterLock> writer_lock = {};
};

}  // namespace ragfs

// MountManager: the mounts of an Instance: their tables, their status, and the storage that they occupy.
//
// Thread-safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/fs/operation_stats.h"
#include "ragfs/path.h"
#include "ragfs/runtime/caching/opened_mount.h"
#include "ragfs/runtime/setup/storage_profile.h"

namespace ragfs {

class Mirror;
class UpstreamCache;
struct StoredTree;

struct MountStatus {
  std::string path;
  std::string type;
  std::string detail;   // the directory, bucket or database
  bool cached = false;  // reads may be served from the cache
  StorageProfile storage;
  uint64_t id = 0;                 // differs from that of every earlier mount of this instance; never 0
  std::weak_ptr<Backend> backend;  // without the layers around it
  bool may_encrypt = false;        // it is encrypted if the instance has a root key
  bool is_openviking_storage = false;
};

// Statistics of the calls to one mount, including cache hits.
struct MountOperations {
  std::string path;
  std::string type;
  std::vector<OperationSnapshot> operations;  // indexed by Operation
};

// The backend of a mount, without the layers around it.
struct MountedBackend {
  std::string path;
  std::shared_ptr<const Backend> backend;
  std::shared_ptr<const OperationStats> calls;  // that have reached it; nullptr for a control backend
};

class MountManager {
 public:
  // Serves `top_layer` at the path of `mount`, and counts its calls. New lock files invalidate `upstream`.
  // Errors: mount_point_exists.
  Result<void> add(const OpenedMount& mount, std::shared_ptr<FileSystem> top_layer,
                   std::vector<std::shared_ptr<Mirror>> mirrors = {},
                   std::shared_ptr<UpstreamCache> upstream = nullptr);
  // Stops the mount's mirrors, and returns its OpenedMount::cache. Calls in progress finish on the old mount.
  // Errors: mount_point_not_found.
  Result<std::shared_ptr<ReopeningFileSystem>> remove(PathView path);

  // Claims a storage_location() for a mount that is being opened, so that a concurrent call cannot mount overlapping
  // storage before add() has recorded this mount. Call unreserve() after add(), even if that fails.
  // Errors: mount_point_exists; config if the location overlaps that of another mount.
  Result<void> reserve(const Path& path, const std::string& location);
  void unreserve(const std::string& location);

  const std::shared_ptr<MountTable>& table() const { return table_; }
  // A second table with only the backends whose storage other processes can access. Lock files are stored there.
  const std::shared_ptr<MountTable>& shared_backends() const { return shared_backends_; }
  std::vector<MountStatus> statuses() const;
  std::vector<MountConfig> configs() const;
  std::vector<MountedBackend> backends() const;
  std::vector<std::shared_ptr<Mirror>> mirrors() const;
  // Those of the mounts at, above and below `path`.
  std::vector<std::shared_ptr<SoleWriterLock>> writer_locks(PathView path) const;

 private:
  struct Record {
    MountStatus status;
    MountConfig config;
    std::string location;  // storage_location()
    MountedBackend backend;
    std::shared_ptr<ReopeningFileSystem> cache;
    std::shared_ptr<SoleWriterLock> writer_lock;  // may be nullptr
    std::vector<std::shared_ptr<Mirror>> mirrors;
    const FileSystem* top_layer = nullptr;  // the entry in table_
  };

  // Removes and returns the record of a mount; an empty one if there is none.
  Record extract(const FileSystem* top_layer);

  const std::shared_ptr<MountTable> table_ = std::make_shared<MountTable>();
  const std::shared_ptr<MountTable> shared_backends_ = std::make_shared<MountTable>();
  mutable Mutex mutex_;
  std::vector<Record> records_ RAGFS_GUARDED_BY(mutex_);
  uint64_t last_id_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::vector<std::string> reserved_ RAGFS_GUARDED_BY(mutex_);
};

// Returns no operations unless `mount` counts its calls, as those of MountManager::table() do.
MountOperations operations_of(const Mount& mount);

}  // namespace ragfs

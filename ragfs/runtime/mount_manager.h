// MountManager: builds the layers around each backend and keeps the mount table of an Instance.
//
// From the outside in, the layers are StatsFileSystem, EncryptedFileSystem (optional), CachedFileSystem and another
// StatsFileSystem. A control backend, whose files are commands or status (such as queuefs), gets only the first.
// Thread-safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/fs/operation_stats.h"
#include "ragfs/path.h"
#include "ragfs/runtime/caching/cache_layer.h"

namespace ragfs {

class KeyRing;

// The place where a backend keeps its data.
enum class Storage : uint8_t { memory, directory, sqlite, database_server, s3, redis };
Storage storage_of(const MountConfig& mount);

struct MountStatus {
  std::string path;
  std::string type;
  std::string detail;   // the directory, bucket or database
  bool cached = false;  // reads may be served from the cache
  Storage storage = Storage::memory;
  uint64_t id = 0;                    // differs from that of every earlier mount of this instance; never 0
  std::weak_ptr<FileSystem> backend;  // without the layers around it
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
  std::shared_ptr<const FileSystem> backend;
  std::shared_ptr<const OperationStats> calls;  // that have reached it; nullptr for a control backend
};

struct AttachOptions {
  // If not empty, a failure to build the mount is reported as a config error that starts with this text.
  std::string error_prefix;
  // Revalidates the mount's cached objects once. Set it for mounts added after start-up: the cache may hold entries
  // from another mount of the same storage, and other programs may have changed the files since then.
  bool revalidate = false;
  // Called with the layer below the encryption, before the mount becomes visible. Not called for control backends.
  std::function<Result<void>(FileSystem&)> prepare;
};

struct AttachReport {
  bool cached = false;
  std::vector<std::string> warnings;
};

class MountManager {
 public:
  // Without `keys`, files are stored unencrypted.
  explicit MountManager(std::shared_ptr<const KeyRing> keys) : keys_(std::move(keys)) {}
  const KeyRing* keys() const { return keys_.get(); }

  // Mounts a backend. `cache` must outlive the mount; it may be nullptr for a control backend. `report` describes the
  // cache setup, even if the call then fails.
  // Errors: mount_point_exists; those of the cache, of `prepare` and of the encryption.
  Result<void> attach(const OpenedMount& mount, CacheLayer* cache, const AttachOptions& options, AttachReport& report);
  // Calls in progress finish on the old mount. Errors: mount_point_not_found.
  Result<void> detach(PathView path);

  // Claims a storage_location() for a mount that is being opened, so that a concurrent call cannot mount overlapping
  // storage before attach() has recorded this mount. Call unreserve() after attach(), even if that fails.
  // Errors: mount_point_exists; config if the location overlaps that of another mount.
  Result<void> reserve(const Path& path, const std::string& location);
  void unreserve(const std::string& location);

  const std::shared_ptr<MountTable>& table() const { return table_; }
  // A second table with only the backends whose storage other processes can access. Lock files are stored there.
  const std::shared_ptr<MountTable>& shared_backends() const { return shared_backends_; }
  std::vector<MountStatus> statuses() const;
  std::vector<MountedBackend> backends() const;

 private:
  struct Record {
    MountStatus status;
    std::string location;  // storage_location()
    std::shared_ptr<FileSystem> backend;
    CacheLayer* cache = nullptr;                  // nullptr for a control backend
    const FileSystem* wrapped_backend = nullptr;  // the result of CacheLayer::wrap()
    const FileSystem* top_layer = nullptr;        // the entry in table_
    std::shared_ptr<const OperationStats> backend_calls;
  };

  // Adds the encryption and the statistics to `storage`, and enters the result in the tables.
  Result<void> publish(const MountConfig& config, const Path& path, std::shared_ptr<FileSystem> storage, Record record);
  // Removes and returns the record of a mount; an empty one if there is none.
  Record extract(const FileSystem* top_layer);

  const std::shared_ptr<const KeyRing> keys_;
  const std::shared_ptr<MountTable> table_ = std::make_shared<MountTable>();
  const std::shared_ptr<MountTable> shared_backends_ = std::make_shared<MountTable>();
  mutable Mutex mutex_;
  std::vector<Record> records_ RAGFS_GUARDED_BY(mutex_);
  uint64_t last_id_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::vector<std::string> reserved_ RAGFS_GUARDED_BY(mutex_);
};

// `mount` must come from MountManager::table().
MountOperations operations_of(const Mount& mount);

// Returns the MountStatus::detail of a mount.
std::string detail_of(const MountConfig& mount);

// The directory or bucket prefix of a mount, as an absolute path; "" for other backends. If one location contains
// another, the two mounts share files.
std::string storage_location(const MountConfig& mount);
// Whether `inner` is strictly below `outer`.
bool location_contains(const std::string& outer, const std::string& inner);

// Returns `error` as a config error that starts with `prefix`, or unchanged if `prefix` is empty.
std::unexpected<Error> mount_error(const std::string& prefix, const Error& error);

}  // namespace ragfs

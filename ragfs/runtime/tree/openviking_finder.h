// OpenVikingFinder: finds OpenViking's storage in or around one mount.
//
// OpenViking keeps the guard file backend_meta.json in the root of its storage, which it mounts at /local. If several
// directories above a path have that file, the outermost one counts, because a user may have uploaded the others.
// Every encrypted mount of ours has a guard file too. For such a mount, the file counts only beside the directory of
// the account `default`, which OpenViking creates at its first start. In a bucket, each directory costs a request, so
// the search ends with the mount's top-level directories. A "location" is an absolute path of the host, or a path from
// the root of the bucket. Thread safety: all methods may be called from any thread.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/base/sync.h"
#include "ragfs/config.h"
#include "ragfs/locks/path_locks.h"

namespace ragfs {

// Where OpenViking mounts its storage.
inline constexpr std::string_view kOpenVikingMountPath = "/local";

struct OpenVikingStorage {
  Path location;
  Path root;          // of the part of our tree that is in the storage
  Path foreign_root;  // OpenViking's path for `root`
};

class OpenVikingFinder {
 public:
  // Returns nullptr if OpenViking cannot use that type of storage, or if the mount's directory is missing.
  static std::unique_ptr<OpenVikingFinder> of(MountConfig mount, const Config& config);
  OpenVikingFinder(MountConfig mount, CacheConfig cache, Path mount_path, Path location);

  // Returns the storage that contains the path of `request`, which must be in the mount. Errors: those of the bucket.
  Result<std::optional<OpenVikingStorage>> find(const Context& ctx, const PathLockRequest& request);
  // Returns a mount of `storage` at OpenViking's path, without a cache or backups.
  MountConfig mount_of(const OpenVikingStorage& storage) const;

 private:
  struct KnownDirectory {
    bool is_storage = false;
    Deadline expiry;
  };

  // Returns the directories that may be the root of a storage with the path of `request`, the outermost first.
  std::vector<Path> locations_above(const PathLockRequest& request) const;
  // Remembers each answer for the mount's revalidate_ms, as the cache would.
  Result<std::optional<Path>> find_in_bucket(const Context& ctx, const std::vector<Path>& dirs);
  Result<std::shared_ptr<Backend>> open_bucket();

  const MountConfig mount_;  // `encrypted` is set only if there is a key
  const CacheConfig cache_;
  const Path mount_path_;
  const Path location_;  // of the mount's root
  Mutex mutex_;
  std::shared_ptr<Backend> bucket_ RAGFS_GUARDED_BY(mutex_);       // without a prefix
  std::map<Path, KnownDirectory> known_ RAGFS_GUARDED_BY(mutex_);  // by location
};

}  // namespace ragfs

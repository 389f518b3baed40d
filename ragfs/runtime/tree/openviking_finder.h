// OpenVikingFinder: finds OpenViking's storage in or around one mount.
//
// OpenViking keeps the guard file backend_meta.json in the root of its storage, which it mounts at /local. If several
// directories above a path have that file, the outermost one counts, because a user may have uploaded the others.
// Every encrypted mount of ours has a guard file too. For such a mount, the file counts only beside an account.
// A "location" is an absolute path of the host, or a path from the root of the bucket.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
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

  // Returns for each request the storage that contains its path, which must be in the mount. In a bucket, the guard
  // files of all directories above the paths are read in one round. Errors: those of the bucket.
  Result<std::vector<std::optional<OpenVikingStorage>>> find(const Context& ctx,
                                                             std::span<const PathLockRequest> requests);
  // Returns our paths of the storages below `dir`, which must be in the mount, and in no storage. Lists the whole
  // subtree, except for directories that this user may not read. Errors: those of the disk or the bucket; timeout.
  Result<std::vector<Path>> find_below(const Context& ctx, PathView dir);
  // Returns a mount of `storage` at OpenViking's path, without a cache or backups.
  MountConfig mount_of(const OpenVikingStorage& storage) const;

 private:
  struct KnownDirectory {
    bool is_storage = false;
    Deadline expiry;
  };

  // Returns the directories that may be the root of a storage with the path of `request`, the outermost first.
  std::vector<Path> locations_above(const PathLockRequest& request) const;
  Result<OpenVikingStorage> storage_at(const Path& location) const;
  // These two return at least the outermost storage of each result of locations_above().
  Result<std::set<Path>> find_on_disk(const Context& ctx, const std::vector<std::vector<Path>>& chains);
  // Remembers each answer for the mount's revalidate_ms, as the cache would.
  Result<std::set<Path>> find_in_bucket(const Context& ctx, const std::vector<std::vector<Path>>& chains);
  // Whether the guard file of `dir`, which exists, is OpenViking's.
  Result<bool> is_openvikings_guard(const Context& ctx, const Path& dir);
  // The files that OpenViking creates for its accounts in `dir`, one of which proves that `dir` is its storage.
  Result<std::vector<Path>> signs_of_accounts(const Context& ctx, const Path& dir);
  Result<std::vector<bool>> have_files(const Context& ctx, const std::vector<Path>& files);
  std::optional<bool> recall(const Path& dir);
  void remember(const Path& dir, bool is_storage, int64_t duration_ms);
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

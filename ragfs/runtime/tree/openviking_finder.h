// OpenVikingFinder: finds OpenViking's storage in or around one mount.
//
// OpenViking keeps the guard file backend_meta.json in the root of its storage, which it mounts at /local. Storages can
// be nested, as with the prefixes prod and prod/staging. A guard file among an account's files is a user's upload.
// Every encrypted mount of ours has a guard file too. For such a mount, the file counts only beside an account.
// A "location" is an absolute path of the host, or a path from the root of the bucket.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <map>
#include <memory>
#include <optional>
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
// The directories of an account.
inline constexpr std::array kVikingScopes = {"resources", "user",  "agent",  "system",
                                             "temp",      "queue", "upload", "buckets"};

struct OpenVikingStorage {
  Path location;
  Path root;          // of the part of our tree that is in the storage
  Path foreign_root;  // OpenViking's path for `root`
  // The path is among the storage's encrypted files, which a mount with another root would not write correctly.
  bool needs_own_mount = false;
};

class OpenVikingFinder {
 public:
  // Returns nullptr if OpenViking cannot use that type of storage, or if the mount's directory is missing.
  static std::unique_ptr<OpenVikingFinder> of(MountConfig mount, const Config& config);
  OpenVikingFinder(MountConfig mount, CacheConfig cache, Path mount_path, Path location);

  // Returns for each request the storages that contain its path, the outermost first. The path must be in the mount. In
  // a bucket, the guard files of all directories above the paths are read in one round. Errors: those of the bucket.
  Result<std::vector<std::vector<OpenVikingStorage>>> find(const Context& ctx,
                                                           std::span<const PathLockRequest> requests);
  // Returns for each path the number of its first names that are outside every storage, or that are part of the
  // innermost storage's own location. Errors: those of find().
  Result<std::vector<size_t>> count_outer_names(const Context& ctx, std::span<const PathView> paths);
  // Returns a mount of `storage` at OpenViking's path, without a cache or backups.
  MountConfig mount_of(const OpenVikingStorage& storage) const;

 private:
  enum class Kind : uint8_t { no_storage, plain, encrypted };
  using Kinds = std::map<Path, Kind>;  // by location
  struct KnownDirectory {
    Kind kind = Kind::no_storage;
    Deadline expiry;
  };

  // Returns the directories that may be the root of a storage with the path of `request`, the outermost first.
  std::vector<Path> locations_above(const PathLockRequest& request) const;
  Result<OpenVikingStorage> storage_at(const Path& location) const;
  // Returns the storages among `dirs`, which are a directory and its ancestors.
  Result<std::vector<OpenVikingStorage>> storages_among(const std::vector<Path>& dirs, const Kinds& kinds) const;
  Result<std::vector<OpenVikingStorage>> find_on_disk(const Context& ctx, const PathLockRequest& request);
  Result<Kinds> kinds_on_disk(const Context& ctx, const std::vector<Path>& dirs);
  // Remembers each answer for the mount's revalidate_ms, as the cache would.
  Result<Kinds> kinds_in_bucket(const Context& ctx, std::span<const PathLockRequest> requests);
  // Whether the guard file of `dir`, which exists, is OpenViking's.
  Result<bool> is_openvikings_guard(const Context& ctx, const Path& dir);
  // The files that OpenViking creates for its accounts in `dir`, one of which proves that `dir` is its storage.
  Result<std::vector<Path>> signs_of_accounts(const Context& ctx, const Path& dir);
  // Returns at least the first bytes of each file that exists.
  Result<std::vector<std::optional<Bytes>>> read_files(const Context& ctx, const std::vector<Path>& files);
  // `guard` is the result of read_files() for the guard file of `dir`.
  Result<Kind> kind_of(const Context& ctx, const Path& dir, const std::optional<Bytes>& guard);
  std::optional<Kind> recall(const Path& dir);
  void remember(const Path& dir, Kind kind, int64_t duration_ms);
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

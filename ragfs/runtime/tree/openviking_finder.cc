#include "ragfs/runtime/tree/openviking_finder.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <string>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs {
namespace {

constexpr size_t kMaxKnownDirectories = 4096;
constexpr std::string_view kDefaultAccount = "default";

Result<std::optional<Path>> find_on_disk(const std::vector<Path>& dirs, bool needs_account) {
  for (const Path& dir : dirs) {
    struct stat status = {};
    const std::filesystem::path top(dir.text());
    if (::stat((top / kStorageGuardName).c_str(), &status) != 0 || !S_ISREG(status.st_mode)) continue;
    if (!needs_account || ::stat((top / kDefaultAccount).c_str(), &status) == 0) return dir;
  }
  return std::nullopt;
}

// Credentials are often limited to the tree's prefix. They could not reach the lock files outside it either.
bool means_no_guard(const Error& error) {
  return is_absence(error.code) || error.code == ErrorCode::is_a_directory || error.code == ErrorCode::invalid_path ||
         error.code == ErrorCode::permission_denied;
}

// `guard` is the result of reading the guard file of `dir`.
Result<bool> is_storage_in_bucket(const Context& ctx, Backend& bucket, PathView dir, const Result<Bytes>& guard,
                                  bool needs_account) {
  if (!guard && !means_no_guard(guard.error())) return std::unexpected(guard.error());
  if (!guard || !needs_account) return guard.has_value();
  RAGFS_ASSIGN_OR_RETURN(const Path account, Path::join(dir, kDefaultAccount));
  const auto status = bucket.stat(ctx, account);
  if (!status && !means_no_guard(status.error())) return std::unexpected(status.error());
  return status.has_value();
}

}  // namespace

std::unique_ptr<OpenVikingFinder> OpenVikingFinder::of(MountConfig mount, const Config& config) {
  if (!mount.has_local_dir() && mount.s3.bucket.empty()) return nullptr;
  std::error_code error;
  const std::string text =
      mount.has_local_dir() ? std::filesystem::canonical(mount.local_dir, error).string() : "/" + mount.s3.prefix;
  Result<Path> location = Path::parse(text);
  Result<Path> mount_path = Path::parse(mount.path);
  if (error || !location || !mount_path) return nullptr;
  mount.encrypted = mount.encrypted && config.encryption.given();
  return std::make_unique<OpenVikingFinder>(std::move(mount), config.cache, *std::move(mount_path),
                                            *std::move(location));
}

OpenVikingFinder::OpenVikingFinder(MountConfig mount, CacheConfig cache, Path mount_path, Path location)
    : mount_(std::move(mount)),
      cache_(std::move(cache)),
      mount_path_(std::move(mount_path)),
      location_(std::move(location)) {}

Result<std::optional<OpenVikingStorage>> OpenVikingFinder::find(const Context& ctx, const PathLockRequest& request) {
  const std::vector<Path> dirs = locations_above(request);
  RAGFS_ASSIGN_OR_RETURN(const std::optional<Path> location,
                         mount_.has_local_dir() ? find_on_disk(dirs, mount_.encrypted) : find_in_bucket(ctx, dirs));
  if (!location) return std::nullopt;
  OpenVikingStorage storage{*location, mount_path_, Path(PathView::from_normal(kOpenVikingMountPath))};
  if (location_.view().is_within(*location)) {
    RAGFS_ASSIGN_OR_RETURN(storage.foreign_root,
                           Path::concat(storage.foreign_root, location_.view().relative_to(*location)));
  } else {
    RAGFS_ASSIGN_OR_RETURN(storage.root, Path::concat(mount_path_, location->view().relative_to(location_)));
  }
  return storage;
}

MountConfig OpenVikingFinder::mount_of(const OpenVikingStorage& storage) const {
  MountConfig mount = mount_;
  mount.path = kOpenVikingMountPath;
  mount.cache = false;
  mount.backups.clear();
  if (mount.has_local_dir()) {
    mount.local_dir = storage.location.text();
  } else {
    mount.s3.prefix = storage.location.text().substr(1);
  }
  return mount;
}

std::vector<Path> OpenVikingFinder::locations_above(const PathLockRequest& request) const {
  PathView inner = request.path.relative_to(mount_path_);
  if (request.kind != PathLockKind::subtree && !inner.is_root()) inner = inner.parent();
  while (!mount_.has_local_dir() && inner.depth() > 1) inner = inner.parent();
  std::vector<Path> dirs = {Path::concat(location_, inner).value_or(location_)};
  while (!dirs.back().view().is_root()) dirs.push_back(Path(dirs.back().view().parent()));
  std::ranges::reverse(dirs);
  return dirs;
}

Result<std::optional<Path>> OpenVikingFinder::find_in_bucket(const Context& ctx, const std::vector<Path>& dirs) {
  std::optional<Path> storage;
  std::vector<Path> guards;
  {
    const MutexLock lock(mutex_);
    for (const Path& dir : dirs) {
      const auto known = known_.find(dir);
      if (known == known_.end() || known->second.expiry.expired()) {
        if (Result<Path> guard = Path::join(dir, kStorageGuardName)) guards.push_back(*std::move(guard));
      } else if (known->second.is_storage) {
        storage = dir;
        break;
      }
    }
  }
  if (guards.empty()) return storage;
  RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> bucket, open_bucket());
  const Context unconfined{.deadline = ctx.deadline, .cancellation = ctx.cancellation};
  const std::vector<PathView> paths(guards.begin(), guards.end());
  const std::vector<Result<Bytes>> contents = bucket->read_many(unconfined, paths);
  for (size_t i = paths.size(); i-- > 0;) {
    const Path dir(paths[i].parent());
    RAGFS_ASSIGN_OR_RETURN(const bool is_storage,
                           is_storage_in_bucket(unconfined, *bucket, dir, contents[i], mount_.encrypted));
    if (is_storage) storage = dir;
    const MutexLock lock(mutex_);
    if (known_.size() > kMaxKnownDirectories) known_.clear();
    known_[dir] = {is_storage, Deadline::in_ms(mount_.revalidate_ms)};
  }
  return storage;
}

Result<std::shared_ptr<Backend>> OpenVikingFinder::open_bucket() {
  {
    const MutexLock lock(mutex_);
    if (bucket_ != nullptr) return bucket_;
  }
  MountConfig mount = mount_;
  mount.s3.prefix.clear();
  mount.s3.normalize_encoding_chars.clear();  // a prefix is never encoded
  RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> bucket, open_backend(mount, cache_));
  const MutexLock lock(mutex_);
  if (bucket_ == nullptr) bucket_ = bucket;
  return bucket_;
}

}  // namespace ragfs

#include "ragfs/runtime/tree/openviking_locks.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sync.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/locks/foreign_locks.h"
#include "ragfs/runtime/caching/opened_mount.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs {
namespace {

constexpr std::string_view kOpenVikingMount = "/local";
constexpr size_t kMaxKnownDirectories = 4096;
constexpr size_t kMaxOpenStorages = 16;

// Takes and returns paths that are relative to the root of the only mount of its configuration.
// A "location" is an absolute path of the host, or a path from the root of the bucket.
class MountLocks final : public ForeignLocks {
 public:
  MountLocks(Config config, Path location) : config_(std::move(config)), location_(std::move(location)) {}

  Result<std::optional<ForeignTree>> find(const Context& ctx, const PathLockRequest& request) override {
    const std::vector<Path> dirs = locations_above(request);
    RAGFS_ASSIGN_OR_RETURN(const std::optional<Path> storage,
                           is_local() ? find_on_disk(dirs) : find_in_bucket(ctx, dirs));
    if (!storage) return std::nullopt;
    RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Instance> instance, instance_of(*storage));
    const std::shared_ptr<PathLocks> locks(instance, &instance->locks());
    const PathView mount = PathView::from_normal(kOpenVikingMount);
    if (!location_.view().is_within(*storage)) {
      return ForeignTree{locks, Path(storage->view().relative_to(location_)), Path(mount)};
    }
    RAGFS_ASSIGN_OR_RETURN(Path foreign_root, Path::concat(mount, location_.view().relative_to(*storage)));
    return ForeignTree{locks, Path(), std::move(foreign_root)};
  }

 private:
  struct KnownDirectory {
    bool has_guard = false;
    Deadline expiry;
  };

  bool is_local() const { return config_.mounts.front().has_local_dir(); }

  // Returns the directories that may be the root of a storage with the path of `request`, the outermost first.
  std::vector<Path> locations_above(const PathLockRequest& request) const {
    const bool may_be_root = request.kind == PathLockKind::subtree || request.path.is_root();
    PathView inner = may_be_root ? request.path : request.path.parent();
    while (!is_local() && inner.depth() > 1) inner = inner.parent();
    std::vector<Path> dirs = {Path::concat(location_, inner).value_or(location_)};
    while (!dirs.back().view().is_root()) dirs.push_back(Path(dirs.back().view().parent()));
    std::ranges::reverse(dirs);
    return dirs;
  }

  static Result<std::optional<Path>> find_on_disk(const std::vector<Path>& dirs) {
    for (const Path& dir : dirs) {
      struct stat status = {};
      const std::filesystem::path guard = std::filesystem::path(dir.text()) / kStorageGuardName;
      if (::stat(guard.c_str(), &status) == 0 && S_ISREG(status.st_mode)) return dir;
    }
    return std::nullopt;
  }

  // Remembers each answer for the mount's revalidate_ms, as the cache would.
  Result<std::optional<Path>> find_in_bucket(const Context& ctx, const std::vector<Path>& dirs) {
    std::optional<Path> storage;
    std::vector<Path> guards;
    {
      const MutexLock lock(mutex_);
      for (const Path& dir : dirs) {
        const auto known = known_.find(dir);
        if (known == known_.end() || known->second.expiry.expired()) {
          if (Result<Path> guard = Path::join(dir, kStorageGuardName)) guards.push_back(*std::move(guard));
        } else if (known->second.has_guard) {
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
    const MutexLock lock(mutex_);
    if (known_.size() > kMaxKnownDirectories) known_.clear();
    for (size_t i = paths.size(); i-- > 0;) {
      if (!contents[i] && !means_no_guard(contents[i].error())) return std::unexpected(contents[i].error());
      const Path dir(paths[i].parent());
      known_[dir] = {contents[i].has_value(), Deadline::in_ms(config_.mounts.front().revalidate_ms)};
      if (contents[i]) storage = dir;
    }
    return storage;
  }

  // Credentials are often limited to the tree's prefix. They could not reach the lock files outside it either.
  static bool means_no_guard(const Error& error) {
    return is_absence(error.code) || error.code == ErrorCode::is_a_directory || error.code == ErrorCode::invalid_path ||
           error.code == ErrorCode::permission_denied;
  }

  Result<std::shared_ptr<Backend>> open_bucket() {
    {
      const MutexLock lock(mutex_);
      if (bucket_ != nullptr) return bucket_;
    }
    MountConfig mount = config_.mounts.front();
    mount.s3.prefix.clear();
    mount.s3.normalize_encoding_chars.clear();  // a prefix is never encoded
    RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> bucket, open_backend(mount, config_.cache));
    const MutexLock lock(mutex_);
    if (bucket_ == nullptr) bucket_ = bucket;
    return bucket_;
  }

  Result<std::shared_ptr<Instance>> instance_of(const Path& storage) {
    {
      const MutexLock lock(mutex_);
      if (const auto found = instances_.find(storage); found != instances_.end()) return found->second;
    }
    RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Instance> opened, open_storage(storage));
    std::map<Path, std::shared_ptr<Instance>> evicted;  // closed after the mutex is released
    const MutexLock lock(mutex_);
    if (instances_.size() >= kMaxOpenStorages) evicted.swap(instances_);
    return instances_.try_emplace(storage, opened).first->second;
  }

  // Mounts `storage` as OpenViking does, without a cache. The lock files still reach the storage's invalidation log.
  Result<std::shared_ptr<Instance>> open_storage(const Path& storage) const {
    Config config = config_;
    config.pathlock.provider = "filesystem";
    config.is_long_running = false;
    MountConfig& mount = config.mounts.front();
    mount.path = kOpenVikingMount;
    mount.cache = false;
    if (is_local()) {
      mount.local_dir = storage.text();
    } else {
      mount.s3.prefix = storage.text().substr(1);
    }
    RAGFS_ASSIGN_OR_RETURN(const auto log, open_log(config));
    RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<Instance> instance,
                           Instance::create(config, /*keys=*/nullptr, /*redis=*/nullptr, log));
    RAGFS_ASSIGN_OR_RETURN(const auto backend, instance->open_backend(mount));
    OpenedMount opened{.config = mount,
                       .path = Path(PathView::from_normal(kOpenVikingMount)),
                       .backend = backend,
                       .is_only_for_locks = true};
    std::vector<std::string> warnings;  // about caching, which the tree's own instance reports
    RAGFS_RETURN_IF_ERROR(instance->start_cache(opened, warnings));
    RAGFS_RETURN_IF_ERROR(instance->add_cache(opened, warnings));
    RAGFS_RETURN_IF_ERROR(instance->publish(opened));
    return instance;
  }

  const Config config_;
  const Path location_;  // of the mount's root
  Mutex mutex_;
  std::shared_ptr<Backend> bucket_ RAGFS_GUARDED_BY(mutex_);                      // without a prefix
  std::map<Path, KnownDirectory> known_ RAGFS_GUARDED_BY(mutex_);                 // by location
  std::map<Path, std::shared_ptr<Instance>> instances_ RAGFS_GUARDED_BY(mutex_);  // by the location of the storage
};

// Returns nullptr if OpenViking cannot use that type of storage.
std::shared_ptr<ForeignLocks> locks_of_mount(Config config, const MountConfig& mount) {
  if (!mount.has_local_dir() && mount.s3.bucket.empty()) return nullptr;
  std::error_code error;  // the mutation reports it
  const std::string text =
      mount.has_local_dir() ? std::filesystem::canonical(mount.local_dir, error).string() : "/" + mount.s3.prefix;
  Result<Path> location = Path::parse(text);
  if (error || !location) return nullptr;
  config.mounts = {mount};
  config.mounts.front().backups.clear();
  return std::make_shared<MountLocks>(std::move(config), *std::move(location));
}

// Passes each request to the MountLocks of its mount. Mounts can come and go while the instance runs.
class InstanceLocks final : public ForeignLocks {
 public:
  explicit InstanceLocks(const Instance& instance) : instance_(instance) {}

  Result<std::optional<ForeignTree>> find(const Context& ctx, const PathLockRequest& request) override {
    const Result<Mount> mount = instance_.table().mount_of(request.path);
    const std::shared_ptr<ForeignLocks> locks = mount ? locks_of(*mount) : nullptr;
    if (locks == nullptr) return std::nullopt;
    RAGFS_ASSIGN_OR_RETURN(std::optional<ForeignTree> tree,
                           locks->find(ctx, {request.path.relative_to(mount->path), request.kind}));
    if (tree) {
      RAGFS_ASSIGN_OR_RETURN(tree->root, Path::concat(mount->path, tree->root));
    }
    return tree;
  }

 private:
  struct KnownMount {
    std::weak_ptr<FileSystem> files;
    std::shared_ptr<ForeignLocks> locks;  // may be nullptr
  };

  std::shared_ptr<ForeignLocks> locks_of(const Mount& mount) {
    const auto is_current = [&](const KnownMount& known) { return known.files.lock() == mount.file_system; };
    {
      const MutexLock lock(mutex_);
      if (const auto found = mounts_.find(mount.path); found != mounts_.end() && is_current(found->second)) {
        return found->second.locks;
      }
    }
    KnownMount added{mount.file_system, nullptr};
    for (const MountConfig& config : instance_.mount_configs()) {
      if (Path::parse(config.path) == mount.path) added.locks = locks_of_mount(instance_.config(), config);
    }
    std::vector<KnownMount> outdated;  // closed after the mutex is released
    const MutexLock lock(mutex_);
    for (auto at = mounts_.begin(); at != mounts_.end();) {
      const bool is_outdated = at->first == mount.path ? !is_current(at->second) : at->second.files.expired();
      if (is_outdated) outdated.push_back(std::move(at->second));
      at = is_outdated ? mounts_.erase(at) : std::next(at);
    }
    return mounts_.try_emplace(mount.path, std::move(added)).first->second.locks;
  }

  const Instance& instance_;
  Mutex mutex_;
  std::map<Path, KnownMount> mounts_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace

std::shared_ptr<ForeignLocks> openviking_locks(const Instance& instance) {
  const Config& config = instance.config();
  const bool is_chosen = config.places.contains("storage.agfs.pathlock.provider") || instance.lock_server() != nullptr;
  return config.is_ov_conf || is_chosen ? nullptr : std::make_shared<InstanceLocks>(instance);
}

}  // namespace ragfs

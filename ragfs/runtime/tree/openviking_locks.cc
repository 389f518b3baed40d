#include "ragfs/runtime/tree/openviking_locks.h"

#include <ranges>
#include <string>

#include "ragfs/base/result_macros.h"
#include "ragfs/runtime/caching/opened_mount.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs {
namespace {

constexpr size_t kMaxOpenStorages = 16;  // of one mount

// The lock files of the result still reach the storage's invalidation log.
Result<std::shared_ptr<Instance>> open_for_locks(Config config, const MountConfig& mount) {
  config.pathlock.provider = "filesystem";
  config.is_long_running = false;
  config.mounts = {mount};
  RAGFS_ASSIGN_OR_RETURN(const auto log, open_log(config));
  RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<Instance> instance,
                         Instance::create(config, /*keys=*/nullptr, /*redis=*/nullptr, log));
  RAGFS_ASSIGN_OR_RETURN(const auto backend, instance->open_backend(mount));
  OpenedMount opened{.config = mount,
                     .path = Path(PathView::from_normal(kOpenVikingMountPath)),
                     .backend = backend,
                     .is_only_for_locks = true};
  std::vector<std::string> warnings;  // about caching, which the tree's own instance reports
  RAGFS_RETURN_IF_ERROR(instance->start_cache(opened, warnings));
  RAGFS_RETURN_IF_ERROR(instance->add_cache(opened, warnings));
  RAGFS_RETURN_IF_ERROR(instance->publish(opened));
  return instance;
}

}  // namespace

bool takes_openviking_locks(const Config& config) {
  // The command's own default on a network volume is `filesystem`.
  const bool is_default = !config.places.contains("storage.agfs.pathlock.provider");
  const std::string& provider = config.pathlock.provider;
  return !config.is_ov_conf && (provider == "memory" || (provider == "filesystem" && is_default));
}

Result<std::vector<std::vector<ForeignTree>>> OpenVikingLocks::find(const Context& ctx,
                                                                    std::span<const PathLockRequest> requests) {
  std::map<std::shared_ptr<KnownMount>, std::vector<size_t>> indexes_by_mount;
  for (size_t i = 0; i < requests.size(); ++i) {
    if (const auto mount = searchable_mount_of(requests[i].path)) indexes_by_mount[mount].push_back(i);
  }
  std::vector<std::vector<ForeignTree>> trees(requests.size());
  for (const auto& [mount, indexes] : indexes_by_mount) {
    std::vector<PathLockRequest> in_mount;
    for (const size_t i : indexes) in_mount.push_back(requests[i]);
    RAGFS_ASSIGN_OR_RETURN(const auto storages, mount->finder->find(ctx, in_mount));
    for (size_t n = 0; n < indexes.size(); ++n) {
      for (const OpenVikingStorage& storage : storages[n]) {
        RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Instance> instance, instance_of(*mount, storage));
        trees[indexes[n]].push_back(
            {{instance, &instance->locks()}, storage.root, storage.foreign_root, storage.needs_own_mount});
      }
    }
  }
  return trees;
}

Result<std::optional<OpenVikingLocks::Opened>> OpenVikingLocks::storage_of(const Context& ctx,
                                                                           const PathLockRequest& request) {
  const std::shared_ptr<KnownMount> mount = searchable_mount_of(request.path);
  if (mount == nullptr) return std::nullopt;
  RAGFS_ASSIGN_OR_RETURN(const auto storages, mount->finder->find(ctx, {&request, 1}));
  if (storages.front().empty()) return std::nullopt;
  const OpenVikingStorage& innermost = storages.front().back();
  RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<Instance> instance, instance_of(*mount, innermost));
  return Opened{innermost, std::move(instance)};
}

std::shared_ptr<OpenVikingLocks::KnownMount> OpenVikingLocks::searchable_mount_of(PathView path) {
  const Result<Mount> mounted = instance_.table().mount_of(path);
  const std::shared_ptr<KnownMount> mount = mounted ? known(*mounted) : nullptr;
  return mount != nullptr && mount->finder != nullptr ? mount : nullptr;
}

std::vector<std::shared_ptr<PathLocks>> OpenVikingLocks::opened() const {
  std::vector<std::shared_ptr<PathLocks>> locks;
  const MutexLock lock(mutex_);
  for (const auto& mount : mounts_ | std::views::values) {
    for (const auto& instance : mount->storages | std::views::values) locks.emplace_back(instance, &instance->locks());
  }
  return locks;
}

std::shared_ptr<OpenVikingLocks::KnownMount> OpenVikingLocks::known(const Mount& mount) {
  const auto is_current = [&](const KnownMount& known) { return known.files.lock() == mount.file_system; };
  {
    const MutexLock lock(mutex_);
    const auto found = mounts_.find(mount.path);
    if (found != mounts_.end() && is_current(*found->second)) return found->second;
  }
  const auto added = std::make_shared<KnownMount>();
  added->files = mount.file_system;
  for (const MountConfig& config : instance_.mount_configs()) {
    if (Path::parse(config.path) == mount.path) added->finder = OpenVikingFinder::of(config, instance_.config());
  }
  std::vector<std::shared_ptr<KnownMount>> outdated;  // closed after the mutex is released
  const MutexLock lock(mutex_);
  for (auto at = mounts_.begin(); at != mounts_.end();) {
    const bool is_outdated = at->first == mount.path ? !is_current(*at->second) : at->second->files.expired();
    if (is_outdated) outdated.push_back(at->second);
    at = is_outdated ? mounts_.erase(at) : std::next(at);
  }
  return mounts_.try_emplace(mount.path, added).first->second;
}

Result<std::shared_ptr<Instance>> OpenVikingLocks::instance_of(KnownMount& mount, const OpenVikingStorage& storage) {
  {
    const MutexLock lock(mutex_);
    if (const auto found = mount.storages.find(storage.location); found != mount.storages.end()) return found->second;
  }
  RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Instance> opened,
                         open_for_locks(instance_.config(), mount.finder->mount_of(storage)));
  std::map<Path, std::shared_ptr<Instance>> evicted;  // closed after the mutex is released
  const MutexLock lock(mutex_);
  if (mount.storages.size() >= kMaxOpenStorages) evicted.swap(mount.storages);
  return mount.storages.try_emplace(storage.location, opened).first->second;
}

}  // namespace ragfs

#include "ragfs/runtime/mount_manager.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/backends/local/local_root.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/config/storage_location.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/manager/local_lock_storage.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/runtime/caching/reopening_file_system.h"
#include "ragfs/runtime/caching/upstream_cache.h"

namespace ragfs {
namespace {

std::shared_ptr<FileSystem> lock_storage_of(const OpenedMount& mount, std::shared_ptr<UpstreamCache> upstream) {
  const std::shared_ptr<Backend>& backend = mount.backend;
  if (backend->services().object_locks != nullptr) {
    return std::make_shared<CachedLockStorage>(backend, [cached_mount = mount.cache] {
      const std::shared_ptr<CachedFileSystem> cache = cached_mount->cache();
      return std::shared_ptr<LockFileCache>(cache, &cache->lock_files());
    });
  }
  const LocalRoot* const root = backend->services().local_root;
  if (root == nullptr) return std::make_shared<BackendFileSystem>(backend);
  // Upstream searches its cached listings for the locks in a subtree. On S3, lock files pass through the mount's
  // layers, which invalidate those listings. Local lock files do not.
  auto on_created = [upstream = std::move(upstream)] {
    if (upstream != nullptr) upstream->invalidate_after_mutation();
  };
  return std::make_shared<LocalLockStorage>(
      backend, root->fd(), [root] { return root->changes(); }, std::move(on_created));
}

}  // namespace

MountOperations operations_of(const Mount& mount) {
  MountOperations operations{.path = mount.path.text(), .type = mount.file_system->traits().type};
  if (mount.counted != nullptr) operations.operations = mount.counted->stats().snapshot();
  return operations;
}

Result<void> MountManager::reserve(const Path& path, const std::string& location) {
  const auto reject = [&](const std::string& other) {
    return fail(ErrorCode::config, fmt::format("{}: {} overlaps {}", path.text(), location, other));
  };
  const ForkSafeLock lock(mutex_);
  for (const Record& record : records_) {
    if (record.status.path == path.text()) return fail(ErrorCode::mount_point_exists, path.text());
    if (!locations_overlap(location, record.location)) continue;
    return reject(fmt::format("{}, which is mounted at {}", record.location, record.status.path));
  }
  for (const std::string& other : reserved_) {
    if (locations_overlap(location, other)) return reject(other);
  }
  reserved_.push_back(location);
  return {};
}

void MountManager::unreserve(const std::string& location) {
  const ForkSafeLock lock(mutex_);
  reserved_.erase(std::ranges::find(reserved_, location));
}

Result<void> MountManager::add(const OpenedMount& mount, std::shared_ptr<FileSystem> top_layer,
                               std::vector<std::shared_ptr<Mirror>> mirrors, std::shared_ptr<UpstreamCache> upstream) {
  const MountConfig& config = mount.config;
  const Path& path = mount.path;
  const auto counted = std::make_shared<StatsFileSystem>(std::move(top_layer));
  Record record{.status = {.path = path.text(),
                           .type = config.type,
                           .detail = detail_of(config),
                           .cached = mount.uses_cache,
                           .storage = storage_profile(config),
                           .backend = mount.backend,
                           .may_encrypt = config.encrypted,
                           .is_openviking_storage = config.is_openviking_storage},
                .config = config,
                .location = storage_location(config),
                .backend = {path.text(), mount.backend, mount.backend_calls},
                .cache = mount.cache,
                .writer_lock = mount.writer_lock,
                .mirrors = std::move(mirrors),
                .top_layer = counted.get()};
  // The mount enters table_ last, so that every call finds its lock files and remove() finds its record.
  const bool is_shared = !mount.backend->traits().is_control() && !mount.backend->traits().process_local;
  if (is_shared) {
    RAGFS_RETURN_IF_ERROR(shared_backends_->mount(path, lock_storage_of(mount, std::move(upstream))));
  }
  {
    const ForkSafeLock lock(mutex_);
    record.status.id = ++last_id_;
    records_.push_back(std::move(record));
  }
  Result<void> mounted = table_->mount(path, counted);
  if (mounted) return mounted;
  (void)extract(counted.get());
  if (is_shared) (void)shared_backends_->unmount(path);
  return mounted;
}

MountManager::Record MountManager::extract(const FileSystem* top_layer) {
  const ForkSafeLock lock(mutex_);
  const auto found = std::ranges::find(records_, top_layer, &Record::top_layer);
  if (found == records_.end()) return {};
  Record record = std::move(*found);
  records_.erase(found);
  return record;
}

Result<std::shared_ptr<ReopeningFileSystem>> MountManager::remove(PathView path) {
  RAGFS_ASSIGN_OR_RETURN(const auto removed, table_->unmount(path));
  (void)shared_backends_->unmount(path);
  const Record record = extract(removed.get());
  Mirror::stop(record.mirrors);
  return record.cache;
}

std::vector<std::shared_ptr<Mirror>> MountManager::mirrors() const {
  std::vector<std::shared_ptr<Mirror>> all;
  const ForkSafeLock lock(mutex_);
  for (const Record& record : records_) all.insert(all.end(), record.mirrors.begin(), record.mirrors.end());
  return all;
}

std::vector<std::shared_ptr<SoleWriterLock>> MountManager::writer_locks(PathView path) const {
  std::vector<std::shared_ptr<SoleWriterLock>> found;
  const ForkSafeLock lock(mutex_);
  for (const Record& record : records_) {
    const PathView mount = PathView::from_normal(record.status.path);
    const bool overlaps = path.is_within(mount) || mount.is_within(path);
    if (overlaps && record.writer_lock != nullptr) found.push_back(record.writer_lock);
  }
  return found;
}

std::vector<MountStatus> MountManager::statuses() const {
  std::vector<MountStatus> all;
  const ForkSafeLock lock(mutex_);
  for (const Record& record : records_) all.push_back(record.status);
  return all;
}

std::vector<MountConfig> MountManager::configs() const {
  const ForkSafeLock lock(mutex_);
  std::vector<MountConfig> configs;
  for (const Record& record : records_) configs.push_back(record.config);
  return configs;
}

std::vector<MountedBackend> MountManager::backends() const {
  std::vector<MountedBackend> all;
  const ForkSafeLock lock(mutex_);
  for (const Record& record : records_) all.push_back(record.backend);
  return all;
}

}  // namespace ragfs

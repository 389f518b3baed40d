#include "ragfs/runtime/mount_manager.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/fs/stats_file_system.h"

namespace ragfs {
namespace {

// Equal locations do not count: their objects have the same cache keys.
bool locations_overlap(const std::string& a, const std::string& b) {
  return !a.empty() && !b.empty() && (location_contains(a, b) || location_contains(b, a));
}

}  // namespace

std::string detail_of(const MountConfig& mount) {
  if (mount.type == "s3fs") {
    return fmt::format("{}{}{}{}{}", mount.s3.bucket, mount.s3.prefix.empty() ? "" : "/", mount.s3.prefix,
                       mount.s3.endpoint.empty() ? "" : " at ", mount.s3.endpoint);
  }
  if (mount.type == "sqlfs" && mount.sql.backend != "sqlite") {
    const SqlSection& sql = mount.sql;
    const bool is_default_port = sql.port == 0 || sql.port == (sql.backend == "postgresql" ? 5432 : 3306);
    return fmt::format("{} {} at {}{}", sql.backend, sql.database, sql.host,
                       is_default_port ? "" : fmt::format(" port {}", sql.port));
  }
  if (mount.type == "sqlfs") return mount.sql.db_path;
  if (mount.type == "queuefs") return mount.queue.in_redis ? "Redis" : mount.queue.db_path;
  return mount.local_dir;
}

Storage storage_of(const MountConfig& mount) {
  if (mount.type == "queuefs" && mount.queue.in_redis) return Storage::redis;
  if (!mount.is_persistent()) return Storage::memory;
  if (mount.type == "localfs") return Storage::directory;
  if (mount.type == "s3fs") return Storage::s3;
  return mount.type == "sqlfs" && mount.sql.backend != "sqlite" ? Storage::database_server : Storage::sqlite;
}

bool location_contains(const std::string& outer, const std::string& inner) {
  return inner.size() > outer.size() && inner.starts_with(outer) && (outer == "/" || inner[outer.size()] == '/');
}

std::string storage_location(const MountConfig& mount) {
  if (mount.type == "s3fs") {
    const auto path = Path::parse(fmt::format("/{}/{}/{}", mount.s3.endpoint, mount.s3.bucket, mount.s3.prefix));
    return path ? path->text() : "";
  }
  if (mount.type != "localfs") return "";
  std::error_code error;
  const auto real = std::filesystem::canonical(mount.local_dir, error);
  return error ? mount.local_dir : real.string();
}

std::unexpected<Error> mount_error(const std::string& prefix, const Error& error) {
  if (prefix.empty()) return std::unexpected(error);
  return fail(ErrorCode::config, fmt::format("{}: {}", prefix, error.message), error.sys_errno);
}

MountOperations operations_of(const Mount& mount) {
  const auto& counted = static_cast<const StatsFileSystem&>(*mount.file_system);
  return {mount.path.text(), counted.traits().type, counted.stats().snapshot()};
}

// A write through one of two overlapping mounts would not invalidate the objects of the other. At start-up, all
// mounts are known, and nested ones use the cache keys of the outermost (identity_location_of() in instance.cc). A
// mount that is added later cannot change the keys of the existing ones, so an overlap is rejected.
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

Result<void> MountManager::attach(const OpenedMount& mount, CacheLayer* cache, const AttachOptions& options,
                                  AttachReport& report) {
  const MountConfig& config = *mount.config;
  const auto path = Path::parse(config.path);
  if (!path) return mount_error(options.error_prefix, path.error());
  Record record{.status = {.path = path->text(),
                           .type = config.type,
                           .detail = detail_of(config),
                           .storage = storage_of(config),
                           .backend = mount.backend},
                .location = storage_location(config),
                .backend = mount.backend};
  const auto publish_as = [&](std::shared_ptr<FileSystem> storage) -> Result<void> {
    Result<void> published = publish(config, *path, std::move(storage), std::move(record));
    if (published || published.error().code == ErrorCode::mount_point_exists) return published;
    return mount_error(options.error_prefix, published.error());
  };
  if (mount.backend->traits().control) return publish_as(mount.backend);

  const auto counted = std::make_shared<StatsFileSystem>(mount.backend);
  record.backend_calls = std::shared_ptr<const OperationStats>(counted, &counted->stats());
  const auto storage = cache->wrap(mount, counted, *path, report.cached, report.warnings);
  if (!storage) return mount_error(options.error_prefix, storage.error());
  record.status.cached = report.cached;
  record.cache = cache;
  record.wrapped_backend = storage->get();
  if (options.revalidate) cache->suspect(*path);
  Result<void> done;
  if (options.prepare) done = options.prepare(**storage);
  if (done) done = publish_as(*storage);
  if (!done) cache->unwrap(storage->get());
  return done;
}

Result<void> MountManager::publish(const MountConfig& config, const Path& path, std::shared_ptr<FileSystem> storage,
                                   Record record) {
  const std::shared_ptr<FileSystem> backend = record.backend;
  const FileSystemTraits& traits = backend->traits();
  if (!traits.control) {
    auto encrypted = with_encryption(std::move(storage), *backend, config.encrypted ? keys_ : nullptr, path);
    if (!encrypted) return std::unexpected(std::move(encrypted.error()));
    storage = *std::move(encrypted);
  }
  const auto top_layer = std::make_shared<StatsFileSystem>(std::move(storage));
  record.top_layer = top_layer.get();
  // The mount enters table_ last, so that every call finds its lock files and detach() finds its record.
  const bool is_shared = !traits.control && !traits.process_local;
  if (auto added = is_shared ? shared_backends_->mount(path, backend) : Result<void>(); !added) return added;
  {
    const ForkSafeLock lock(mutex_);
    record.status.id = ++last_id_;
    records_.push_back(std::move(record));
  }
  Result<void> mounted = table_->mount(path, top_layer);
  if (mounted) return mounted;
  (void)extract(top_layer.get());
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

Result<void> MountManager::detach(PathView path) {
  const auto removed = table_->unmount(path);
  if (!removed) return std::unexpected(removed.error());
  (void)shared_backends_->unmount(path);
  const Record record = extract(removed->get());
  if (record.cache != nullptr) record.cache->unwrap(record.wrapped_backend);
  return {};
}

std::vector<MountStatus> MountManager::statuses() const {
  std::vector<MountStatus> all;
  const ForkSafeLock lock(mutex_);
  for (const Record& record : records_) all.push_back(record.status);
  return all;
}

std::vector<MountedBackend> MountManager::backends() const {
  std::vector<MountedBackend> all;
  const ForkSafeLock lock(mutex_);
  for (const Record& record : records_) all.push_back({record.status.path, record.backend, record.backend_calls});
  return all;
}

}  // namespace ragfs

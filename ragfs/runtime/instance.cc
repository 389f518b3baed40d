#include "ragfs/runtime/instance.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/backends/s3/key_codec.h"
#include "ragfs/base/features.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/mount_state.h"
#include "ragfs/config/unused_keys.h"
#include "ragfs/fs/agfs_view.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/path_lock_file_system.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/private_files.h"

namespace ragfs {
namespace {

std::unexpected<Error> no_cache() { return fail(ErrorCode::not_supported, "no cache is configured"); }

// Whether every path of `inner` names the same file as that path below `directory` of `outer`. An S3 prefix is not
// escaped, but the same text in a path may be.
bool has_same_names(const MountConfig& outer, const MountConfig& inner, const std::string& directory) {
  if constexpr (feature::kS3.built) {
    if (inner.type != "s3fs") return true;
    const std::string& encoded = inner.s3.normalize_encoding_chars;
    const Result<std::string> key = s3::KeyCodec("", encoded).file_key(PathView::from_normal(directory));
    return encoded == outer.s3.normalize_encoding_chars && key && "/" + *key == directory;
  }
  return true;
}

// A mount inside the storage of another mount shares files with it, so both use the cache keys of the outermost one.
// Returns the default value, which selects the backend's own identity, if no configured mount encloses `mount`.
// Errors: those of opening the outermost backend.
Result<IdentityLocation> identity_location_of(const MountConfig& mount, const Config& config) {
  IdentityLocation result;
  const std::string location = storage_location(mount);
  if (location.empty()) return result;
  const MountConfig* outermost = nullptr;
  std::string top = location;
  for (const MountConfig& other : config.mounts) {
    if (other.type != mount.type) continue;
    std::string candidate = storage_location(other);
    if (location_contains(candidate, top) && has_same_names(other, mount, location.substr(candidate.size()))) {
      outermost = &other;
      top = std::move(candidate);
    }
  }
  if (outermost == nullptr) return result;
  const auto opened = open_backend(*outermost, config.cache);
  if (!opened) return std::unexpected(opened.error());
  result.tree = {*outermost, *opened};
  result.prefix = location.substr(top == "/" ? 0 : top.size());
  return result;
}

}  // namespace

Instance::Instance(Config config, std::shared_ptr<const KeyRing> keys, std::shared_ptr<redis::RedisClient> redis,
                   std::shared_ptr<Log> log)
    : config_(std::move(config)), log_(std::move(log)), redis_(std::move(redis)), mounts_(std::move(keys)) {
  PathLocksConfig locks = path_locks_config(config_, mounts_.table(), mounts_.shared_backends(), redis_);
  // `make_store` is set if the locks are shared with other processes. The previous holder of a lock may have run
  // upstream's module, which announces no mutations. With `cache.shared`, every hit is revalidated anyway.
  if (locks.make_store && !config_.cache.shared) {
    locks.on_lease = [this](const std::vector<LockRequest>& requests) { suspect_leased(requests); };
  }
  locks_ = std::make_shared<PathLocks>(std::move(locks));
  auto counted = std::make_shared<StatsFileSystem>(
      std::make_shared<PathLockFileSystem>(mounts_.table(), locks_, config_.pathlock.timeout_ms()));
  top_ = std::make_shared<AgfsView>(std::move(counted), mounts_.table());
}

Instance::~Instance() {
  constexpr int64_t kTimeoutMs = 1'000;
  locks_->shut_down();  // before the cache closes, because lock files may be removed through it
  (void)close(Deadline::in_ms(kTimeoutMs));
}

Result<std::unique_ptr<Instance>> Instance::create(Config config, std::shared_ptr<const KeyRing> keys,
                                                   const CacheConfig* redis, std::shared_ptr<Log> log) {
  if (redis != nullptr && config.cache.coordination_redis() == nullptr) config.cache.coordination.redis = redis->redis;
  Result<std::shared_ptr<redis::RedisClient>> client;
  if (redis != nullptr) client = open_shared_redis_client(*redis);
  if (!client) return std::unexpected(std::move(client.error()));
  return std::unique_ptr<Instance>(new Instance(std::move(config), std::move(keys), *client, std::move(log)));
}

Result<std::unique_ptr<Instance>> Instance::open(const Config& config) {
  if (auto valid = config.validate(); !valid) return std::unexpected(valid.error());
  // `source` is set if the configuration comes from a file. The loader has then already checked for unused keys.
  if (auto used = config.source.empty() ? reject_unused_keys(config) : Result<void>(); !used) {
    return std::unexpected(used.error());
  }
  const auto log = open_log(config);
  if (!log) return std::unexpected(log.error());
  auto keys = open_keys(config.encryption, *log);
  if (!keys) return std::unexpected(std::move(keys.error()));
  auto instance = create(config, *std::move(keys), config.pathlock.provider == "cache" ? &config.cache : nullptr, *log);
  if (!instance) return instance;
  if (auto started = (*instance)->mount_configured(); !started) return std::unexpected(std::move(started.error()));
  return instance;
}

Result<void> Instance::mount_configured() {
  std::vector<OpenedMount> opened;
  std::vector<std::string> error_prefixes;
  for (size_t i = 0; i < config_.mounts.size(); ++i) {
    error_prefixes.push_back(config_.place(fmt::format("storage.agfs.mounts[{}]", i)));
    auto mount = open_mount(config_.mounts[i]);
    if (!mount) return mount_error(error_prefixes.back(), mount.error());
    opened.push_back(*std::move(mount));
  }
  std::vector<std::string> warnings = config_.warnings;
  if (auto started = open_cache(config_, warnings); !started) return started;
  add_warnings(warnings);
  for (size_t i = 0; i < opened.size(); ++i) {
    if (auto attached = attach_and_warn(opened[i], {.error_prefix = error_prefixes[i]}); !attached) return attached;
  }
  return {};
}

Result<std::shared_ptr<FileSystem>> Instance::open_backend(const MountConfig& mount) const {
  return ragfs::open_backend(mount, config_.cache, redis_);
}

Result<OpenedMount> Instance::open_mount(const MountConfig& mount) const {
  if (auto apart = check_cache_not_served(config_.cache, mount); !apart) return std::unexpected(apart.error());
  auto backend = open_backend(mount);
  if (!backend) return std::unexpected(std::move(backend.error()));
  if (!mount.durability.empty()) {
    const Result<Durability> durability = parse_durability(mount.durability);
    if (!durability) return std::unexpected(durability.error());
    if (auto supported = check_durability((*backend)->traits(), *durability); !supported)
      return std::unexpected(supported.error());
  }
  auto identity = identity_location_of(mount, config_);
  if (!identity) return std::unexpected(std::move(identity.error()));
  return OpenedMount{&mount, *std::move(backend), *std::move(identity)};
}

Result<void> Instance::open_cache(const Config& config, std::vector<std::string>& warnings) {
  auto opened = CacheLayer::open(config, warnings, log_);
  if (!opened) return std::unexpected(std::move(opened.error()));
  CacheLayer* expected = nullptr;
  if (!cache_.compare_exchange_strong(expected, opened->get())) {
    // Another thread has opened the layer first and reports its warnings. Discard this layer and the duplicates.
    warnings.clear();
    return {};
  }
  cache_owner_ = *std::move(opened);
  if (config.cache.enabled) caching_ = true;
  return {};
}

Result<void> Instance::start_cache(const OpenedMount& first, std::vector<std::string>& warnings) {
  if (auto apart = check_cache_not_served(config_.cache, *first.config); !apart) return apart;
  if (cache() != nullptr || first.backend->traits().control) return {};
  Config config = config_;
  config.cache.enabled = first.config->cache;
  return open_cache(config, warnings);
}

Result<void> Instance::attach(const OpenedMount& mount, const AttachOptions& options, AttachReport& report) {
  if (config_.pathlock.provider == "filesystem") {
    if (auto usable = check_lock_files(*mount.backend); !usable)
      return mount_error(options.error_prefix, usable.error());
  }
  return mounts_.attach(mount, cache(), options, report);
}

Result<void> Instance::attach_and_warn(const OpenedMount& mount, const AttachOptions& options) {
  AttachReport report;
  // A backend that cannot provide the default durability, sync, gets only a warning. open_mount() has rejected an
  // explicit setting that the backend cannot provide.
  if (mount.config->durability.empty() && mount.config->is_persistent()) {
    if (const auto supported = check_durability(mount.backend->traits(), Durability::sync); !supported) {
      report.warnings.push_back(fmt::format("{}: {}", options.error_prefix, supported.error().message));
    }
  }
  Result<void> attached = start_cache(mount, report.warnings);
  if (attached) attached = attach(mount, options, report);
  add_warnings(report.warnings);
  return attached;
}

Result<void> Instance::mount(const MountConfig& config) {
  const auto path = Path::parse(config.path);
  if (!path) return std::unexpected(path.error());
  // The reservation keeps a concurrent call from mounting overlapping storage while this backend is being opened.
  const std::string location = storage_location(config);
  if (auto reserved = mounts_.reserve(*path, location); !reserved) return reserved;
  RAGFS_PAUSE_POINT("mount.reserved");
  const Result<OpenedMount> opened = open_mount(config);
  Result<void> mounted = opened ? attach_and_warn(*opened, {.error_prefix = path->text(), .revalidate = true})
                                : mount_error(path->text(), opened.error());
  mounts_.unreserve(location);
  return mounted;
}

Result<void> Instance::unmount(PathView path) { return mounts_.detach(path); }

void Instance::suspect_leased(const std::vector<LockRequest>& requests) {
  if (!caching_) return;
  for (const LockRequest& request : requests) {
    if (const auto path = Path::parse(request.path)) cache()->suspect(*path);
  }
}

std::vector<MountStatus> Instance::mounts() const { return mounts_.statuses(); }

bool Instance::reads_whole(PathView path) const {
  const Result<Mount> mount = table().mount_of(path);
  return mount && mount->file_system->traits().reads_whole;
}

bool Instance::is_remote(PathView path) const {
  const Result<Mount> mount = table().mount_of(path);
  return mount && ragfs::is_remote(mount->file_system->traits());
}

bool Instance::is_mount_root(PathView path) const {
  const Result<Mount> mount = table().mount_of(path);
  return path.is_root() || (mount && mount->path.view() == path);
}

bool Instance::is_control(PathView path) const {
  const Result<Mount> mount = table().mount_of(path);
  return mount && mount->file_system->traits().control;
}

void Instance::add_warnings(const std::vector<std::string>& warnings) {
  const ForkSafeLock lock(mutex_);
  warnings_.insert(warnings_.end(), warnings.begin(), warnings.end());
}

std::vector<std::string> Instance::warnings() const {
  const ForkSafeLock lock(mutex_);
  return warnings_;
}

bool Instance::has_cache() const { return cache() != nullptr && cache()->configured(); }

CacheReport Instance::cache_report() const { return cache() == nullptr ? CacheReport() : cache()->report(); }

std::vector<MountOperations> Instance::operations() const {
  std::vector<MountOperations> all;
  for (const Mount& mount : table().mounts()) all.push_back(operations_of(mount));
  return all;
}

Result<void> Instance::set_cache_on(bool on) {
  if (!has_cache()) return no_cache();
  cache()->set_on(on);
  return {};
}

Result<void> Instance::new_epoch(Deadline deadline) {
  if (!has_cache()) return no_cache();
  return cache()->new_epoch(deadline);
}

Result<void> Instance::invalidate(PathView path) {
  if (!has_cache()) return no_cache();
  return cache()->invalidate(path);
}

Result<VerifyReport> Instance::verify_cache(const Context& ctx, PathView path) {
  if (!has_cache()) return no_cache();
  return cache()->verify(ctx, path);
}

Result<std::vector<HotKey>> Instance::hot_keys(PathView path, size_t limit) {
  if (!has_cache()) return no_cache();
  return cache()->hot_keys(path, limit);
}

Result<WarmReport> Instance::warm_cache(const Context& ctx, PathView path) {
  if (!has_cache()) return no_cache();
  return cache()->warm(ctx, path);
}

Result<WarmReport> Instance::warm_subtree(const Context& ctx, PathView path, std::string_view token, WarmPass pass) {
  if (!has_cache()) return no_cache();
  return cache()->warm_subtree(ctx, path, token, pass);
}

Result<uint64_t> Instance::purge_account(std::string_view account, Deadline deadline) {
  if (!has_cache()) return no_cache();
  return cache()->purge(account, deadline);
}

Result<std::vector<ProviderDisk>> Instance::disks() const {
  if (!has_cache()) return no_cache();
  return cache()->disks();
}

Result<void> Instance::drain_disk(std::string_view directory, int64_t grace_ms, Deadline deadline) {
  if (!has_cache()) return no_cache();
  return cache()->drain_disk(directory, grace_ms, deadline);
}

Result<void> Instance::attach_disk(std::string_view directory, Deadline deadline) {
  if (!has_cache()) return no_cache();
  return cache()->attach_disk(directory, deadline);
}

Result<void> Instance::check_provider(Deadline deadline) {
  if (!has_cache()) return no_cache();
  return cache()->check(deadline);
}

Result<std::string> Instance::try_provider(Deadline deadline) {
  if (!has_cache()) return no_cache();
  return cache()->try_provider(deadline);
}

std::vector<MountedBackend> Instance::backends() const { return mounts_.backends(); }

std::vector<std::string> Instance::backend_warnings() const {
  std::vector<std::string> all;
  for (const MountedBackend& mounted : backends()) {
    for (const std::string& warning : warnings_of(*mounted.backend)) all.push_back(mounted.path + ": " + warning);
  }
  return all;
}

std::vector<std::string> Instance::provider_warnings(Deadline deadline) {
  return has_cache() ? cache()->provider_warnings(deadline) : std::vector<std::string>();
}

Result<void> Instance::close(Deadline deadline) {
  if (closed_.exchange(true)) return {};
  health_.stop();
  caching_ = false;
  return cache() == nullptr ? Result<void>() : cache()->close(deadline);
}

}  // namespace ragfs

#include "ragfs/runtime/instance.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "ragfs/base/exhaustion.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/thread.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/config/backup_rules.h"
#include "ragfs/config/field.h"
#include "ragfs/config/storage_location.h"
#include "ragfs/config/unused_keys.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/fs/agfs_view.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/locks/path_lock_file_system.h"
#include "ragfs/mirror/mirrored_file_system.h"
#include "ragfs/mirror/promotion.h"
#include "ragfs/runtime/caching/reopening_file_system.h"
#include "ragfs/runtime/caching/upstream_cache.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/lock_advice.h"
#include "ragfs/runtime/setup/mirrors.h"
#include "ragfs/runtime/setup/private_files.h"
#include "ragfs/runtime/setup/provider_descriptor.h"
#include "ragfs/runtime/sole_writer_lock.h"
#include "ragfs/runtime/tree/openviking_locks.h"

namespace ragfs {
namespace {

static_assert(kMaxListedSections == MountTable::kMaxMounts);

std::unexpected<Error> mount_error(const std::string& subject, const Error& error) {
  if (error.code == ErrorCode::mount_point_exists) return std::unexpected(error);
  return fail(ErrorCode::config, fmt::format("{}: {}", subject, error.message), error.sys_errno);
}

}  // namespace

// --- Start-up ---

Result<std::unique_ptr<Instance>> Instance::open(Config config, MirrorStart mirror_start) {
  // 1. Check the configuration.
  RAGFS_RETURN_IF_ERROR(config.validate());
  // `source` is set if the configuration comes from a file. The loader has then already checked for unused keys.
  RAGFS_RETURN_IF_ERROR(config.source.empty() ? reject_unused_keys(config) : Result<void>());

  // A command that only reads must work without the passwords of OpenViking's services.
  Result<void> may_write = check_locks_are_visible(config.pathlock);
  if (config.is_ov_conf && !config.is_long_running) {
    if (Result<void> usable = remove_unusable_redis(config); !usable) may_write = std::move(usable);
  }

  // 2. Open the log, the encryption keys and the path locks.
  RAGFS_ASSIGN_OR_RETURN(const auto log, open_log(config));
  RAGFS_ASSIGN_OR_RETURN(auto keys, open_keys(config.encryption, log));
  const bool locks_share_redis = config.pathlock.provider == "cache" && !config.pathlock.redis;
  auto instance = create(config, std::move(keys), locks_share_redis ? &config.cache : nullptr, log);
  if (!instance) return instance;
  Instance& self = **instance;
  self.mirror_start_ = mirror_start;
  self.may_write_ = std::move(may_write);
  if (takes_openviking_locks(config)) {
    self.openviking_locks_ = std::make_shared<OpenVikingLocks>(self);
    self.build_top();
  }
  // An ov.conf selects such a provider only if it enables the cache of OpenViking's own module.
  if (config.is_ov_conf && provider_descriptor(config.cache.provider).serves_upstream) {
    RAGFS_RETURN_IF_ERROR(self.open_upstream_cache(config.cache));
  }

  // 3. Open all backends, so that a wrong one is reported before the cache takes its memory and disks.
  const auto subject = [&](size_t i) { return config.place(fmt::format("storage.agfs.mounts[{}]", i)); };
  std::vector<OpenedMount> mounts;
  for (const MountConfig& mount : config.mounts) {
    auto opened = self.open_mount(mount);
    if (!opened) return mount_error(subject(mounts.size()), opened.error());
    mounts.push_back(*std::move(opened));
  }

  // 4. Open the cache provider, or share that of another instance in this process.
  std::vector<std::string> warnings = config.warnings;
  RAGFS_RETURN_IF_ERROR(self.open_cache(self.config_, warnings));
  self.add_warnings(warnings);

  // 5. Put the cache and the encryption in front of each backend, and mount it.
  for (size_t i = 0; i < mounts.size(); ++i) {
    RAGFS_RETURN_IF_ERROR(self.attach(mounts[i], subject(i)));
  }
  return instance;
}

Result<std::unique_ptr<Instance>> Instance::create(Config config, std::shared_ptr<const KeyRing> keys,
                                                   const CacheConfig* redis, std::shared_ptr<Log> log) {
  if (redis != nullptr && config.cache.coordination_redis() == nullptr) config.cache.coordination.redis = redis->redis;
  Result<std::shared_ptr<redis::RedisClient>> client;
  if (config.pathlock.provider == "cache" && config.pathlock.redis) {
    client = open_lock_redis_client(config);
  } else if (redis != nullptr) {
    client = open_shared_redis_client(*redis);
  }
  RAGFS_RETURN_IF_ERROR(client);
  return std::unique_ptr<Instance>(new Instance(std::move(config), std::move(keys), *client, std::move(log)));
}

Instance::Instance(Config config, std::shared_ptr<const KeyRing> keys, std::shared_ptr<redis::RedisClient> redis,
                   std::shared_ptr<Log> log)
    : config_(std::move(config)), log_(std::move(log)), keys_(std::move(keys)), redis_(std::move(redis)) {
  PathLocksConfig locks = path_locks_config(config_, mounts_.table(), mounts_.shared_backends(), redis_);
  // A holder rewrites the files that it has read, which would erase a change by another program or by upstream's
  // module. With `cache.shared`, every hit is revalidated anyway.
  if (!config_.cache.shared) {
    locks.on_lock_set = [this](const std::vector<LockRequest>& requests) { return refresh_of(requests); };
  }
  locks_ = std::make_shared<PathLocks>(std::move(locks));
  build_top();
}

void Instance::build_top() {
  auto locked =
      std::make_shared<PathLockFileSystem>(mounts_.table(), locks_, config_.pathlock.timeout_ms(), openviking_locks_);
  top_ = std::make_shared<AgfsView>(std::move(locked), mounts_.table());
}

std::vector<std::shared_ptr<PathLocks>> Instance::all_locks() const {
  std::vector<std::shared_ptr<PathLocks>> all;
  if (openviking_locks_ != nullptr) all = openviking_locks_->opened();
  all.push_back(locks_);
  return all;
}

Result<void> Instance::open_upstream_cache(const CacheConfig& provider) {
  RAGFS_ASSIGN_OR_RETURN(upstream_cache_, UpstreamCache::create(provider, log_));
  return {};
}

Result<std::shared_ptr<Backend>> Instance::open_backend(const MountConfig& mount) const {
  if (const std::vector<InvalidBackup> problems = check_backups({&mount, 1}); !problems.empty()) {
    return fail(ErrorCode::config, problems.front().message);
  }
  return catch_exhaustion([&] { return ragfs::open_backend(mount, config_.cache, redis_); });
}

Result<OpenedMount> Instance::open_mount(MountConfig mount) const {
  RAGFS_ASSIGN_OR_RETURN(const std::string place, resolve_null_prefix(mount));
  if (!place.empty()) log_->write(LogLevel::warn, fmt::format("{}: {}", mount.path, place));
  RAGFS_RETURN_IF_ERROR(check_cache_not_served(config_.cache, mount));
  RAGFS_ASSIGN_OR_RETURN(auto backend, open_backend(mount));
  if (!mount.durability.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const Durability durability, parse_durability(mount.durability));
    RAGFS_RETURN_IF_ERROR(check_durability(backend->traits(), durability));
  }
  RAGFS_ASSIGN_OR_RETURN(auto path, Path::parse(mount.path));
  return OpenedMount{.config = mount, .path = std::move(path), .backend = std::move(backend)};
}

Result<void> Instance::open_cache(const Config& config, std::vector<std::string>& warnings) {
  RAGFS_ASSIGN_OR_RETURN(auto opened, CacheManager::open(config, warnings, log_));
  CacheManager* expected = nullptr;
  if (!cache_.compare_exchange_strong(expected, opened.get())) {
    // Another thread has installed its CacheManager first, and reports the warnings. Discard our CacheManager and our
    // copies of those warnings.
    warnings.clear();
    return {};
  }
  cache_owner_ = std::move(opened);
  if (config.cache.enabled) caching_ = true;
  return {};
}

Result<void> Instance::start_cache(const OpenedMount& first, std::vector<std::string>& warnings) {
  RAGFS_RETURN_IF_ERROR(check_cache_not_served(config_.cache, first.config));
  if (cache() != nullptr || first.backend->traits().is_control()) return {};
  Config config = config_;
  config.cache.enabled = first.config.cache;
  return open_cache(config, warnings);
}

Result<void> Instance::attach(OpenedMount& mount, const std::string& subject) {
  std::vector<std::string> warnings;
  // A backend that cannot provide the default durability, sync, gets only a warning. open_mount() has rejected an
  // explicit setting that the backend cannot provide.
  if (mount.config.durability.empty() && mount.config.is_persistent()) {
    if (const auto supported = check_durability(mount.backend->traits(), Durability::sync); !supported) {
      warnings.push_back(fmt::format("{}: {}", subject, supported.error().message));
    }
  }
  RAGFS_RETURN_IF_ERROR(start_cache(mount, warnings));
  // A short command reads the guard file of an object store while the cache reads its epoch record, to save a round.
  std::optional<Result<GuardState>> guard;
  Thread reader;
  const bool needs_guard = !mount.is_only_for_locks && (keys_ == nullptr || !mount.config.encrypted);
  if (needs_guard && !config_.is_long_running && mount.backend->traits().has_prefix_directories()) {
    (void)reader.start("ragfs-guard", [&guard, backend = mount.backend] {
      BackendFileSystem uncached(backend);
      guard = read_guard_at_start(uncached);
    });
  }
  Result<void> done = add_cache(mount, warnings);
  if (reader.joinable()) reader.join();
  if (done) done = publish(mount, guard);
  add_warnings(warnings);
  return done ? done : mount_error(subject, done.error());
}

Result<void> Instance::add_cache(OpenedMount& mount, std::vector<std::string>& warnings) {
  if (mount.backend->traits().is_control()) return {};
  const BackendServices& services = mount.backend->services();
  if (config_.pathlock.provider == "filesystem" && services.check_lock_files) {
    RAGFS_RETURN_IF_ERROR(services.check_lock_files());
  }
  const FileSystemTraits& traits = mount.backend->traits();
  if (config_.pathlock.refuses_second_writer && !traits.process_local && !traits.identity.empty()) {
    mount.writer_lock =
        std::make_shared<SoleWriterLock>(host_tree_of(mount.config, *mount.backend), detail_of(mount.config));
  }
  mount.is_in_lock_set = [weak = std::weak_ptr(locks_), root = mount.path](PathView path) {
    const std::shared_ptr<PathLocks> locks = weak.lock();
    const Result<Path> absolute = Path::concat(root, path);
    if (locks == nullptr || !absolute) return false;
    // The lock of the parent counts too, because OpenViking guards a session's files with an exact lock of their
    // directory. That lock also marks the files, so their checks are from after its grant.
    return locks->is_in_lock_set(*absolute) || locks->is_in_lock_set(absolute->view().parent());
  };
  return catch_exhaustion([&] { return cache()->wrap(mount, warnings); });
}

Result<void> Instance::publish(const OpenedMount& mount, const std::optional<Result<GuardState>>& guard) {
  const std::shared_ptr<const KeyRing> keys = mount.config.encrypted ? keys_ : nullptr;
  const auto uncached = std::make_shared<BackendFileSystem>(mount.backend);
  if (mount.backend->traits().is_control()) return mounts_.add(mount, uncached);
  if (mount.is_only_for_locks) {
    cache()->add(mount);
    return mounts_.add(mount, mount.cache);
  }
  RAGFS_ASSIGN_OR_RETURN(auto encrypted, with_encryption(mount.cache, uncached, keys, mount.path, guard));
  RAGFS_ASSIGN_OR_RETURN(const auto mirrors, open_mirrors(mount, config_.is_long_running, keys, log_));
  std::shared_ptr<FileSystem> files = std::move(encrypted);
  if (upstream_cache_ != nullptr) files = with_upstream_invalidation(std::move(files), upstream_cache_);
  const bool may_be_backup = mount.config.is_persistent() && mount.config.custom_backend == nullptr;
  if (may_be_backup || !mirrors.empty()) files = with_promotion(std::move(files), uncached);
  files = with_mirrors(std::move(files), mirrors);
  if (!may_write_) {
    files = with_writer_check(std::move(files), [refusal = may_write_](Deadline /*deadline*/) { return refusal; });
  } else if (mount.writer_lock != nullptr) {
    files = with_writer_check(std::move(files), std::bind_front(&SoleWriterLock::acquire, mount.writer_lock));
  }
  cache()->add(mount);
  Result<void> added = mounts_.add(mount, std::move(files), mirrors, upstream_cache_);
  if (!added) cache()->remove(*mount.cache);
  if (added && mirror_start_ == MirrorStart::at_once) std::ranges::for_each(mirrors, &Mirror::start);
  return added;
}

// --- While running ---

Result<void> Instance::mount(const MountConfig& config) {
  RAGFS_ASSIGN_OR_RETURN(const auto path, Path::parse(config.path));
  // The reservation keeps a concurrent call from mounting overlapping storage while this backend is being opened.
  const std::string location = storage_location(config);
  RAGFS_RETURN_IF_ERROR(mounts_.reserve(path, location));
  RAGFS_PAUSE_POINT("mount.reserved");
  Result<OpenedMount> opened = open_mount(config);
  if (opened) opened->is_added_after_start = true;
  Result<void> mounted = opened ? attach(*opened, path.text()) : mount_error(path.text(), opened.error());
  mounts_.unreserve(location);
  return mounted;
}

Result<void> Instance::unmount(PathView path) {
  RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<ReopeningFileSystem> removed, mounts_.remove(path));
  if (removed == nullptr) return {};
  cache()->remove(*removed);
  wait_for_late_requests();  // while `removed` keeps its log
  return {};
}

Result<void> Instance::acquire_writer_locks(PathView path, Deadline deadline) const {
  RAGFS_RETURN_IF_ERROR(may_write_);
  if (!config_.pathlock.refuses_second_writer) return {};
  for (const auto& lock : mounts_.writer_locks(path)) RAGFS_RETURN_IF_ERROR(lock->acquire(deadline));
  return {};
}

CacheRefresh Instance::refresh_of(const std::vector<LockRequest>& requests) const {
  std::vector<Path> paths;
  for (const LockRequest& request : requests) {
    if (auto path = Path::parse(request.path); path && caching_) paths.push_back(*std::move(path));
  }
  const auto marks = std::make_shared<std::multimap<Path, std::vector<LockMark>>>();  // read-only after the grant
  const auto require_revalidation = [this, paths, marks] {
    for (const Path& path : paths) marks->emplace(path, cache()->require_revalidation_unless_watched(path));
  };
  const auto revalidate = [this, paths] {
    if (paths.size() > 1) cache()->revalidate(paths);
  };
  const auto end_for_path = [marks](std::string_view text) {
    const Result<Path> path = Path::parse(text);
    if (!path) return;
    for (auto [at, end] = marks->equal_range(*path); at != end; ++at) std::ranges::for_each(at->second, &LockMark::end);
  };
  return {require_revalidation, revalidate, end_for_path};
}

std::vector<MountStatus> Instance::mounts() const { return mounts_.statuses(); }

Result<StoredTree> Instance::stored_tree(const MountStatus& mount) const {
  const std::shared_ptr<Backend> backend = mount.backend.lock();
  if (backend == nullptr) return fail(ErrorCode::mount_point_not_found, mount.path);
  return open_stored_tree(backend, mount.may_encrypt ? keys_ : nullptr, PathView::from_normal(mount.path));
}

bool Instance::reads_whole(PathView path) const {
  const Result<Mount> mount = table().mount_of(path);
  return mount && mount->file_system->traits().costs.reads_whole;
}

bool Instance::is_remote(PathView path) const {
  const Result<Mount> mount = table().mount_of(path);
  return mount && mount->file_system->traits().costs.at_least(CallCost::round_trip);
}

bool Instance::checks_content(PathView path) const {
  const Result<Mount> mount = table().mount_of(path);
  if (!caching_ || !mount || !mount->file_system->traits().costs.at_least(CallCost::local_query)) return false;
  return cache()->checks_content(mount->path, path.relative_to(mount->path));
}

bool Instance::is_mount_root(PathView path) const {
  const Result<Mount> mount = table().mount_of(path);
  return path.is_root() || (mount && mount->path.view() == path);
}

bool Instance::is_control(PathView path) const {
  const Result<Mount> mount = table().mount_of(path);
  return mount && mount->file_system->traits().is_control();
}

void Instance::add_warnings(const std::vector<std::string>& warnings) {
  const ForkSafeLock lock(mutex_);
  warnings_.insert(warnings_.end(), warnings.begin(), warnings.end());
}

std::vector<std::string> Instance::warnings() const {
  const ForkSafeLock lock(mutex_);
  return warnings_;
}

CacheReport Instance::cache_report() const { return cache() == nullptr ? CacheReport() : cache()->report(); }

Result<void> Instance::invalidate(PathView path) const {
  // The cause stays `unknown`, so that the backup keeps its old copies in the trash.
  const Change change{.scope = ChangeScope::subtree};
  const Result<Mount> container = table().mount_of(path);
  for (const std::shared_ptr<Mirror>& mirror : mirrors()) {
    const PathView mount = mirror->options().mount;
    if (mount.is_within(path)) {
      mirror->add_change(PathView(), change);
    } else if (container && container->path.view() == mount) {
      mirror->add_change(path.relative_to(mount), change);
    }
  }
  // Invalidate even if this instance's cache is off, because another instance or process may cache the same files.
  return cache() == nullptr ? Result<void>() : cache()->commands().invalidate(path);
}

std::vector<MountOperations> Instance::operations() const {
  std::vector<MountOperations> all;
  for (const Mount& mount : table().mounts()) all.push_back(operations_of(mount));
  return all;
}

std::vector<MountedBackend> Instance::backends() const { return mounts_.backends(); }

std::vector<std::string> Instance::backend_warnings() const {
  std::vector<std::string> all;
  for (const MountedBackend& mounted : backends()) {
    const BackendServices& services = mounted.backend->services();
    if (!services.warnings) continue;
    for (const std::string& warning : services.warnings()) all.push_back(mounted.path + ": " + warning);
  }
  return all;
}

// --- Shutdown ---

Instance::~Instance() {
  constexpr int64_t kTimeoutMs = 1'000;
  locks_->shut_down();  // before the cache closes, because lock files may be removed through it
  (void)close(Deadline::in_ms(kTimeoutMs));
  Mirror::stop(mirrors());
  wait_for_late_requests();  // of the writes after an earlier close()
}

Result<void> Instance::close(Deadline deadline) {
  if (closed_.exchange(true)) return {};
  health_.stop();
  caching_ = false;
  Result<void> closed = cache() == nullptr ? Result<void>() : cache()->close(deadline);
  if (upstream_cache_ != nullptr) upstream_cache_->finish();
  Mirror::close(mirrors());
  wait_for_late_requests();
  // The holder of a lock set may still write what it has read.
  if (config_.pathlock.refuses_second_writer && !locks_->has_lock_sets()) {
    for (const auto& lock : mounts_.writer_locks(PathView())) lock->release();
  }
  return closed;
}

void Instance::wait_for_late_requests() const {
  if (cache() != nullptr) cache()->wait_for_late_requests();
}

}  // namespace ragfs

// Instance: the runtime behind the CLI, the HTTP server and the Python module.
//
// Opens the backends and the cache, builds the mounts (MountManager) and the path locks, and collects their statistics.
// fs() is AgfsView(StatsFileSystem(PathLockFileSystem(MountTable))).
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/path.h"
#include "ragfs/runtime/caching/cache_layer.h"
#include "ragfs/runtime/health/health_monitor.h"
#include "ragfs/runtime/mount_manager.h"

namespace ragfs::redis {
class RedisClient;
}

namespace ragfs {

class PathLocks;
struct LockRequest;

class Instance {
 public:
  // Validates `config`, then opens its mounts and its cache. Errors: config (such as a missing directory or a provider
  // that is not in this build); in strict mode, those of a provider that cannot be started.
  static Result<std::unique_ptr<Instance>> open(const Config& config);
  // Releases all leases and calls close().
  ~Instance();
  Instance(const Instance&) = delete;
  Instance& operator=(const Instance&) = delete;

  FileSystem& fs() { return *top_; }
  // The mounts alone, without automatic path locks and without the virtual directories above mount points.
  MountTable& table() const { return *mounts_.table(); }
  PathLocks& locks() const { return *locks_; }
  const Config& config() const { return config_; }
  // The log that all parts of the instance share. Never nullptr.
  const std::shared_ptr<Log>& log() const { return log_; }
  // Returns nullptr if files are stored unencrypted.
  const KeyRing* keys() const { return mounts_.keys(); }
  // Does nothing in the background until it is started. close() stops it.
  HealthMonitor& health() const { return health_; }
  // The Redis client that holds the path locks; nullptr if they are kept elsewhere.
  std::shared_ptr<redis::RedisClient> lock_server() const {
    return config_.pathlock.provider == "cache" ? redis_ : nullptr;
  }
  // Problems that did not prevent the start or a mount.
  std::vector<std::string> warnings() const;

  // --- Mounts ---

  std::vector<MountStatus> mounts() const;
  std::vector<MountOperations> operations() const;  // call statistics per mount
  std::vector<MountedBackend> backends() const;
  // Warnings of the backends, each prefixed with its mount path.
  std::vector<std::string> backend_warnings() const;
  // True if the mount that contains `path` reads the whole file even for a range, as an encrypted mount does.
  bool reads_whole(PathView path) const;
  // True if `path` is in S3 or in a database server.
  bool is_remote(PathView path) const;
  // True for "/" and for mount points.
  bool is_mount_root(PathView path) const;
  // True if `path` is in a control backend.
  bool is_control(PathView path) const;
  // Errors: mount_point_exists; config, as for open() or if the storage overlaps that of another mount.
  Result<void> mount(const MountConfig& config);
  // Calls in progress finish on the old mount. Errors: mount_point_not_found.
  Result<void> unmount(PathView path);

  // --- The steps of open() and mount(), for the Python module, which has its own validation and error messages ---

  // Creates an instance without mounts and without a cache. `keys` may be nullptr. `redis` names the server for locks
  // and queues; it may be nullptr unless the lock provider is `cache`. It also holds the invalidation log, unless
  // `config` names another. `log` must not be nullptr.
  // Errors: config, for the Redis settings.
  static Result<std::unique_ptr<Instance>> create(Config config, std::shared_ptr<const KeyRing> keys,
                                                  const CacheConfig* redis, std::shared_ptr<Log> log);
  // Errors: see ragfs::open_backend().
  Result<std::shared_ptr<FileSystem>> open_backend(const MountConfig& mount) const;
  // Must precede attach(). Opens the cache layer that all mounts share, with caching enabled if `first` asks for it.
  // Does nothing if the layer is already open or if `first` is a control backend. Errors: see CacheLayer::open().
  Result<void> start_cache(const OpenedMount& first, std::vector<std::string>& warnings);
  // See MountManager::attach().
  Result<void> attach(const OpenedMount& mount, const AttachOptions& options, AttachReport& report);

  // --- The cache. Unless it is configured, methods that return a Result fail with not_supported. ---

  // Returns nullptr before the layer is opened. The layer also exists with caching disabled, because others may cache
  // the same backend: mutations must still be announced.
  CacheLayer* cache() const { return cache_.load(); }
  // False if the cache is disabled, not yet opened, or closed. set_cache_on() does not change it.
  bool is_caching() const { return caching_.load(std::memory_order_relaxed); }
  CacheReport cache_report() const;
  // While the cache is off, reads go to the backends. Mutations still invalidate, so it is safe to turn it on again.
  Result<void> set_cache_on(bool on);
  // Invalidates every cached object of the mounted trees, in all processes.
  // Errors: timeout, unavailable, cache_not_updated.
  Result<void> new_epoch(Deadline deadline);
  // Invalidates `path` and everything below it. Errors: timeout.
  Result<void> invalidate(PathView path);
  // Compares the cached objects at and below `path` with the backends, and invalidates those that differ.
  // Errors: not_found; timeout.
  Result<VerifyReport> verify_cache(const Context& ctx, PathView path);
  // Erases the objects of an account (the first name below a mount) from all tiers, and returns the number of copies.
  // Errors: not_supported if the provider cannot scan; timeout and those of the provider, which may leave some objects.
  Result<uint64_t> purge_account(std::string_view account, Deadline deadline = Deadline::never());
  // The most frequently read paths at and below `path`, hottest first. Reads of the previous run count less.
  Result<std::vector<HotKey>> hot_keys(PathView path, size_t limit);
  // Reads the hot keys that are not cached. Errors: timeout.
  Result<WarmReport> warm_cache(const Context& ctx, PathView path);
  // One short step of loading all listings and files at and below `path`. `token` is empty at first and then
  // WarmReport::next. Errors: those of read_dir();
  // invalid_argument.
  Result<WarmReport> warm_subtree(const Context& ctx, PathView path, std::string_view token, WarmPass pass);
  // The provider's local disks. CacheProvider documents these three.
  Result<std::vector<ProviderDisk>> disks() const;
  Result<void> drain_disk(std::string_view directory, int64_t grace_ms, Deadline deadline);
  Result<void> attach_disk(std::string_view directory, Deadline deadline);
  // Runs the provider's health check. Errors: those of the provider.
  Result<void> check_provider(Deadline deadline);
  // Stores, reads and erases a test value. Returns the name and version of the engine, if the provider reports them.
  // Errors: those of the provider; invalid_data if the value is not read back.
  Result<std::string> try_provider(Deadline deadline);
  // Warnings about the configuration of the provider's engine.
  std::vector<std::string> provider_warnings(Deadline deadline);

  // Finishes the cache's pending work within the deadline and closes the cache. Final and idempotent.
  Result<void> close(Deadline deadline);

 private:
  Instance(Config config, std::shared_ptr<const KeyRing> keys, std::shared_ptr<redis::RedisClient> redis,
           std::shared_ptr<Log> log);
  Result<void> mount_configured();
  Result<OpenedMount> open_mount(const MountConfig& mount) const;
  Result<void> open_cache(const Config& config, std::vector<std::string>& warnings);
  Result<void> attach_and_warn(const OpenedMount& mount, const AttachOptions& options);
  // Revalidates the cached objects that the previous holder of a lock may have changed.
  void suspect_leased(const std::vector<LockRequest>& requests);
  void add_warnings(const std::vector<std::string>& warnings);
  bool has_cache() const;

  const Config config_;
  const std::shared_ptr<Log> log_;
  const std::shared_ptr<redis::RedisClient> redis_;  // for locks and queues; may be nullptr
  std::unique_ptr<CacheLayer> cache_owner_;          // written only by the thread that sets cache_
  std::atomic<CacheLayer*> cache_{nullptr};
  std::atomic<bool> caching_{false};
  std::atomic<bool> closed_{false};
  MountManager mounts_;
  std::shared_ptr<PathLocks> locks_;
  std::shared_ptr<FileSystem> top_;
  mutable Mutex mutex_;
  std::vector<std::string> warnings_ RAGFS_GUARDED_BY(mutex_);
  mutable HealthMonitor health_{*this};  // last, because its thread uses the other members
};

}  // namespace ragfs

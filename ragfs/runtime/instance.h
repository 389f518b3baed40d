// Instance: the runtime behind the CLI, the HTTP server and the Python module.
//
// Owns the mounts, the cache, the path locks and the health monitor. instance.cc shows the start-up in order.
// fs() is AgfsView(PathLockFileSystem(MountTable)).
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/locks/manager/lock_store.h"
#include "ragfs/path.h"
#include "ragfs/runtime/caching/cache_manager.h"
#include "ragfs/runtime/health/health_monitor.h"
#include "ragfs/runtime/mount_manager.h"

namespace ragfs::redis {
class RedisClient;
}

namespace ragfs {

class OpenVikingLocks;
class KeyRing;
class PathLocks;
class UpstreamCache;
enum class GuardState : uint8_t;
struct LockRequest;

// When a long-running instance first changes, and thereby claims, its backups.
enum class MirrorStart : uint8_t { at_once, with_first_write };

class Instance {
 public:
  // Validates `config`, then opens its mounts and its cache. Errors: config (such as a missing directory or a provider
  // that is not in this build); in strict mode, those of a provider that cannot be started.
  // Mutations of OpenViking's storage through fs() take OpenViking's locks too; see takes_openviking_locks().
  static Result<std::unique_ptr<Instance>> open(Config config, MirrorStart mirror_start = MirrorStart::at_once);
  // Releases all lock sets and calls close().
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
  const KeyRing* keys() const { return keys_.get(); }
  // Does nothing in the background until it is started. close() stops it.
  HealthMonitor& health() const { return health_; }
  // Returns locks(), and OpenViking's locks of each storage that a mutation has found.
  std::vector<std::shared_ptr<PathLocks>> all_locks() const;
  // Returns nullptr unless takes_openviking_locks().
  OpenVikingLocks* openviking_locks() const { return openviking_locks_.get(); }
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
  // Unlike config().mounts, this follows mount() and unmount().
  std::vector<MountConfig> mount_configs() const { return mounts_.configs(); }
  // The mirrors of all mounts, one for each backup.
  std::vector<std::shared_ptr<Mirror>> mirrors() const { return mounts_.mirrors(); }
  // The storage of a mount without its cache, including its trash. Errors: those of with_encryption().
  Result<StoredTree> stored_tree(const MountStatus& mount) const;
  // Warnings of the backends, each prefixed with its mount path.
  std::vector<std::string> backend_warnings() const;
  // True if the mount that contains `path` reads the whole file even for a range, as an encrypted mount does.
  bool reads_whole(PathView path) const;
  // True if `path` is in S3 or in a database server.
  bool is_remote(PathView path) const;
  // True if `content_revalidate_ms` applies to the reads of `path`.
  bool checks_content(PathView path) const;
  // True for "/" and for mount points.
  bool is_mount_root(PathView path) const;
  // True if `path` is in a control backend.
  bool is_control(PathView path) const;
  // Errors: mount_point_exists; config, as for open() or if the storage overlaps that of another mount.
  Result<void> mount(const MountConfig& config);
  // Calls in progress finish on the old mount. Errors: mount_point_not_found.
  Result<void> unmount(PathView path);
  // Makes this process the only writer of `path` and the mounts below it, if the path locks need that. Each mutation
  // does so itself; this is for work that reads first. Errors: those of SoleWriterLock::acquire() and
  // check_locks_are_visible().
  Result<void> acquire_writer_locks(PathView path, Deadline deadline) const;
  // The steps that revalidate the cached objects which the previous holder of these locks may have changed.
  CacheRefresh refresh_of(const std::vector<LockRequest>& requests) const;

  // --- The steps of open() and mount(), for the Python module, which has its own validation and error messages ---

  // Creates an instance without mounts and without a cache. `keys` may be nullptr. `redis` names the server for locks
  // and queues; it may be nullptr unless the lock provider is `cache`. It also holds the invalidation log, unless
  // `config` names another. `log` must not be nullptr.
  // Errors: config, for the Redis settings.
  static Result<std::unique_ptr<Instance>> create(Config config, std::shared_ptr<const KeyRing> keys,
                                                  const CacheConfig* redis, std::shared_ptr<Log> log);
  // Makes all mutations invalidate the cache of OpenViking's own module. Call it before the first mount.
  // Errors: see UpstreamCache::create().
  Result<void> open_upstream_cache(const CacheConfig& provider);
  // Errors: see ragfs::open_backend().
  Result<std::shared_ptr<Backend>> open_backend(const MountConfig& mount) const;
  // Creates the CacheManager that all mounts share, with caching enabled if `first` asks for it. Does nothing if the
  // CacheManager already exists or if `first` is a control backend. Errors: see CacheManager::open().
  Result<void> start_cache(const OpenedMount& first, std::vector<std::string>& warnings);
  // Prepares the mount for the path locks, and calls CacheManager::wrap(). Errors: config.
  Result<void> add_cache(OpenedMount& mount, std::vector<std::string>& warnings);
  // Adds the encryption and the mirrors, and makes the mount visible.
  // Errors: mount_point_exists; those of with_encryption() and open_mirrors().
  Result<void> publish(const OpenedMount& mount, const std::optional<Result<GuardState>>& guard = {});

  // --- The cache ---

  // Returns nullptr until the CacheManager has been created. It is created even if caching is disabled, because other
  // instances or processes may cache the same backend, so mutations must still reach the invalidation log.
  CacheManager* cache() const { return cache_.load(); }
  // False if the cache is disabled, not yet opened, or closed. CacheManager::set_on() does not change it.
  bool is_caching() const { return caching_.load(std::memory_order_relaxed); }
  CacheReport cache_report() const;
  // Reports that another program has changed the subtree `path`: invalidates its cached copies in all processes, and
  // queues it for the backups. Errors: those of CacheCommands::invalidate().
  Result<void> invalidate(PathView path) const;
  // Returns nullptr unless ov.conf enables the cache of OpenViking's own module.
  UpstreamCache* upstream_cache() const { return upstream_cache_.get(); }

  // Finishes the cache's pending work within the deadline and closes the cache. Final and idempotent.
  // Then waits for the backups, for as long as Mirror::close() does, and for late requests.
  Result<void> close(Deadline deadline);
  // For an exit without close(). See CacheManager::wait_for_late_requests().
  void wait_for_late_requests() const;

 private:
  Instance(Config config, std::shared_ptr<const KeyRing> keys, std::shared_ptr<redis::RedisClient> redis,
           std::shared_ptr<Log> log);
  void build_top();
  Result<OpenedMount> open_mount(MountConfig mount) const;
  Result<void> open_cache(const Config& config, std::vector<std::string>& warnings);
  // The steps after open_mount(). Errors and warnings start with `subject`.
  Result<void> attach(OpenedMount& mount, const std::string& subject);
  void add_warnings(const std::vector<std::string>& warnings);

  const Config config_;
  const std::shared_ptr<Log> log_;
  const std::shared_ptr<const KeyRing> keys_;
  const std::shared_ptr<redis::RedisClient> redis_;  // for locks and queues; may be nullptr
  std::unique_ptr<CacheManager> cache_owner_;        // written only by the thread that sets cache_
  std::atomic<CacheManager*> cache_{nullptr};
  std::atomic<bool> caching_{false};
  std::atomic<bool> closed_{false};
  Result<void> may_write_;  // if open() has set an error, every mutation fails with it
  MirrorStart mirror_start_ = MirrorStart::at_once;
  std::shared_ptr<UpstreamCache> upstream_cache_;  // constant after the first mount
  MountManager mounts_;
  std::shared_ptr<PathLocks> locks_;
  std::shared_ptr<OpenVikingLocks> openviking_locks_;  // may be nullptr; constant after open()
  std::shared_ptr<FileSystem> top_;
  mutable Mutex mutex_;
  std::vector<std::string> warnings_ RAGFS_GUARDED_BY(mutex_);
  mutable HealthMonitor health_{*this};  // last, because its thread uses the other members
};

}  // namespace ragfs

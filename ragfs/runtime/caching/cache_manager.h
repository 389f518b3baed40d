// CacheManager: opens and closes the cache of one Instance, puts the cache in front of each backend, and keeps the list
// of the Instance's mounts.
//
// Lifetime: an Instance creates its one CacheManager before it mounts its first backend that holds files, and owns the
// CacheManager until the Instance is destroyed.
//
// It wraps each backend in a ReopeningFileSystem, with the settings from mount_cache_config.h. The statistics are
// collected in cache_report.h, and the operator's commands are in CacheCommands. The provider and the CacheCore belong
// to the ProcessCache, which several instances can share. In a child of fork(), the CacheManager joins a new
// ProcessCache at its first call.
// Thread-safety: all methods may be called from any thread. Call close() last.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/log.h"
#include "ragfs/base/sync.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/coordination/lock_mark.h"
#include "ragfs/error.h"
#include "ragfs/path.h"
#include "ragfs/provider.h"
#include "ragfs/runtime/caching/cache_commands.h"
#include "ragfs/runtime/caching/cache_report.h"
#include "ragfs/runtime/caching/log_sources.h"
#include "ragfs/runtime/caching/managed_mount.h"
#include "ragfs/runtime/caching/opened_mount.h"

namespace ragfs {

class ReopeningFileSystem;
class ProcessCache;
struct ReopenableParts;

class CacheManager {
 public:
  // Creates the CacheManager. It is needed even if `config` disables the cache, because mutations must be visible to
  // the caches of other instances and processes. `log` must not be nullptr.
  // Errors: config, for a provider that is unknown or not in this build; in strict mode, those of the provider. In
  // bypass mode, a provider that fails to start only adds to `warnings`.
  static Result<std::unique_ptr<CacheManager>> open(const Config& config, std::vector<std::string>& warnings,
                                                    std::shared_ptr<Log> log);
  ~CacheManager();
  CacheManager(const CacheManager&) = delete;
  CacheManager& operator=(const CacheManager&) = delete;

  // False if the configuration disables the cache.
  bool configured() const;
  // Puts the cache in front of the backend of `mount`, and stores the result in `mount.cache`. An uncached mount is
  // wrapped too, because its mutations must reach the invalidation log. If every hit of the mount will need a
  // revalidation, adds the reason to `warnings`. Errors: config.
  Result<void> wrap(OpenedMount& mount, std::vector<std::string>& warnings);
  // Includes a wrapped mount in the reports and commands. After remove(), its counters remain part of the totals.
  void add(const OpenedMount& mount);
  void remove(const ReopeningFileSystem& wrapped);

  CacheReport report() const;
  // Returns CoordinationStatus::has_foreign_user of the mount at `path`, even if that mount is not cached.
  bool has_foreign_user(std::string_view path) const;
  // The reference is valid as long as this object exists, but must not be used in a child after fork().
  CacheProvider& provider() const;
  // Returns a function that checks the provider's health, and that may outlive this object. If the provider responds,
  // the check also lets the circuit breaker close. Without the check, the breaker would stay open until the next read.
  std::function<Result<void>(Deadline)> health_check() const;
  // Returns the operator's commands on the present mounts.
  CacheCommands commands() const { return {process(), mounts()}; }
  // While the cache is off, reads go to the backends. Mutations still invalidate, so it is safe to turn it on again.
  void set_on(bool on);

  // The next two methods are called when a caller has acquired a lock set (path locks that it holds across calls), so
  // that the caller also sees changes that a program without the invalidation log has made to the locked files. They
  // take absolute paths in the mount table.
  // Makes this process revalidate its entries at and below `path` once, unless a watcher reports their changes.
  // Returns the marks of the mounts concerned.
  std::vector<LockMark> require_revalidation_unless_watched(PathView path);
  // Returns MountCacheState::checks_content() for `path`, which is relative to the mount at `mount_path`.
  bool checks_content(PathView mount_path, PathView path) const;
  // Revalidates the cached files among `paths` together, so that their reads need not do it one after the other.
  void revalidate(const std::vector<Path>& paths);

  Result<void> close(Deadline deadline);
  // Waits until no unanswered request of a mutation can still reach its backend, for up to 12 s. Call this before the
  // process exits and before a mount is destroyed; see Coordinator::deferred_wait_end().
  void wait_for_late_requests() const;

 private:
  struct MountPlan;
  CacheManager(Config config, std::shared_ptr<Log> log, std::shared_ptr<ProcessCache> process);
  // Returns the ProcessCache. In a child of fork(), the first call blocks while it joins a new ProcessCache.
  std::shared_ptr<ProcessCache> process() const;
  // `source` may be nullptr, as returned by make_log_source().
  ReopenableParts open_mount(const MountPlan& plan, std::unique_ptr<LogSource> source);
  // Opens a mount's cache again, in a child of fork() or after the local directory `root` has changed. `root` is
  // nullptr unless the backend is a local directory.
  ReopenableParts reopen_mount(MountPlan plan, LocalRoot* root);
  std::vector<ManagedMount> mounts() const;

  const Config config_;
  const std::shared_ptr<Log> log_;
  // Held while a child of fork() joins its ProcessCache, so that concurrent first calls join only once.
  mutable Mutex process_mutex_;
  // nullptr in a child of fork() until its first call.
  mutable std::shared_ptr<ProcessCache> process_ RAGFS_GUARDED_BY(process_mutex_);
  std::atomic<bool> closed_{false};
  mutable Mutex mutex_;
  std::vector<ManagedMount> mounts_ RAGFS_GUARDED_BY(mutex_);
  std::vector<uint64_t> removed_counts_ RAGFS_GUARDED_BY(mutex_);  // by CacheCounter; empty until an unmount
  std::atomic<bool> on_{true};
  const ForkGuard fork_guard_;
};

}  // namespace ragfs

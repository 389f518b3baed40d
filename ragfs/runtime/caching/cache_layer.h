// CacheLayer: the cache of one Instance.
//
// It wraps each backend in a CachedMount, collects the statistics, and forwards administrative commands to the mounts.
// The provider and the coherence domain belong to the ProcessCache, which several instances can share. A child of
// fork() joins a new ProcessCache at its first call. Thread-safety: all methods may be called from any thread. Call
// close() last.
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
#include "ragfs/base/latency_histogram.h"
#include "ragfs/base/log.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/prefetch/warm_report.h"
#include "ragfs/cache/scan/verify_report.h"
#include "ragfs/cache/stats/hot_keys.h"
#include "ragfs/cache/tiers/circuit_breaker.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/coordination/coordinator.h"
#include "ragfs/error.h"
#include "ragfs/fs/operation_stats.h"
#include "ragfs/path.h"
#include "ragfs/provider.h"
#include "ragfs/runtime/caching/log_sources.h"

namespace ragfs {

class CachedMount;
class ProcessCache;
class SoleWriterLock;
struct CachedMountConfig;
struct MountCache;

// Returns the name of the enumerator.
std::string_view mode_name(CoordinationMode mode);

// Explains to users why a mount with CacheMountReport::is_non_local is not cached.
inline constexpr std::string_view kNonLocalReason =
    "not cached, because it has files on a network, FUSE or other non-local file system. Only opening such a file "
    "shows "
    "whether it has changed, so a cache would gain nothing. For cached reads, use a local disk, S3 or SQL";

// The counters that are kept per mount (cache_counters.h).
struct CacheMountReport {
  std::string path;
  std::vector<std::pair<std::string, uint64_t>> counters;
  std::optional<CoordinationStatus> coordination;  // empty unless the mount is cached
  bool is_degraded = false;                        // every hit is revalidated, although that is not intended
  bool is_exclusive = false;                       // see AgePolicy::is_exclusive()
  bool is_non_local = false;                       // see LocalRoot::is_local()
  std::string scan_warning;                        // see Scanner::warning()
};

// A latency histogram, for /metrics and `ragfs cache stats`.
struct CacheLatency {
  std::string name;   // without prefix: "get", "set", "delete", "inflight_wait", "backend_read", "backend_list"
  std::string mount;  // empty if it covers all mounts
  LatencySnapshot histogram;
};

// Three fields show whether the cache is in use:
// - `on` is the operator's switch (set_on()).
// - `state` is the state of the provider's circuit breaker (guarded_provider.h).
// - `availability` is "active", "off" if the provider could not be created, or "closed" after shutdown. set_on() does
//   not change it.
struct CacheReport {
  bool configured = false;  // if false, the other fields are not set
  bool on = false;          // false while the cache is turned off
  std::string provider;
  bool outlives_process = false;                           // entries can survive a restart
  std::string state;                                       // circuit breaker: closed, open or probing
  std::vector<std::pair<std::string, uint64_t>> counters;  // totals, including unmounted mounts
  uint64_t provider_hits = 0;                              // see GuardCounts
  uint64_t provider_misses = 0;
  std::vector<CacheMountReport> mounts;
  std::vector<std::pair<std::string, uint64_t>> provider_errors;  // by kind
  std::optional<ProviderTrouble> provider_trouble;
  std::vector<CacheLatency> latencies;
  uint64_t inflight_active = 0;  // backend reads that other callers can share
  uint64_t retry_pending = 0;    // failed deletes that wait for a retry
  std::vector<ProviderMetric> provider_metrics;
  std::vector<ProviderDisk> disks;
  uint64_t hits = 0;
  uint64_t misses = 0;
  std::string availability;
};

// A backend that is open but not yet mounted.
struct OpenedMount {
  MountConfig config;
  Path path;
  std::shared_ptr<Backend> backend;
  // Its entries are then revalidated once: the cache may hold some from an earlier mount of the same storage, and other
  // programs may have changed the files since then.
  bool is_added_after_start = false;
  // Until then, OpenViking's own module may write the storage too, so every hit is revalidated.
  std::optional<Deadline> upgrade_period_end = {};
  // OpenViking's own module, which does not use the invalidation log, cannot be writing the storage. Either the user
  // has set `exclusive: true`, or this process holds the lock of OpenViking's workspace.
  bool excludes_upstream = false;

  // Set by CacheLayer::wrap(), which a control backend skips.
  std::shared_ptr<CachedMount> cache = {};
  std::shared_ptr<const OperationStats> backend_calls = {};
  bool uses_cache = false;
  // Set by Instance::add_cache() if only one process may write the mount.
  std::shared_ptr<SoleWriterLock> writer_lock = {};
};

class CacheLayer {
 public:
  // The layer is needed even if `config` disables the cache, because mutations must be visible to the caches of other
  // instances and processes. `log` must not be nullptr.
  // Errors: config, for a provider that is unknown or not in this build; in strict mode, those of the provider. In
  // bypass mode, a provider that fails to start only adds to `warnings`.
  static Result<std::unique_ptr<CacheLayer>> open(const Config& config, std::vector<std::string>& warnings,
                                                  std::shared_ptr<Log> log);
  ~CacheLayer();
  CacheLayer(const CacheLayer&) = delete;
  CacheLayer& operator=(const CacheLayer&) = delete;

  // False if the configuration disables the cache.
  bool configured() const { return config_.cache.enabled && config_.cache.provider != "disabled"; }
  // Puts the cache in front of the backend. An uncached mount is wrapped too, because its mutations must be announced.
  // If its hits need revalidation, `warnings` gives the reason. Errors: config.
  Result<void> wrap(OpenedMount& mount, std::vector<std::string>& warnings);
  // Includes a wrapped mount in the reports and commands. After remove(), its counters remain part of the totals.
  void add(const OpenedMount& mount);
  void remove(const CachedMount& wrapped);

  CacheReport report() const;
  // CoordinationStatus::has_foreign_user of the mount at `path`, even if it is not cached.
  bool has_foreign_user(std::string_view path) const;
  // Valid as long as this object, but not across fork().
  CacheProvider& provider() const;
  // Returns a health check of the provider that may outlive this object. If the provider responds, it also lets the
  // circuit breaker close, which otherwise waits for the next read.
  std::function<Result<void>(Deadline)> health_check() const;

  // --- Commands. Paths are absolute paths in the mount table. ---

  // While the cache is off, reads go to the backends. Mutations still invalidate, so it is safe to turn it on again.
  void set_on(bool on);
  // Invalidates every entry of the mounted trees, in all processes. Errors: timeout, unavailable, cache_not_updated.
  Result<void> flush(Deadline deadline);
  // Invalidates `path` and everything below it. Errors: timeout.
  Result<void> invalidate(PathView path);
  // Makes this process revalidate its entries at and below `path` once, unless a watcher reports their changes.
  void suspect_unless_watched(PathView path);
  // Revalidates the cached files among `paths` together, so that their reads need not do it one after the other.
  void revalidate(const std::vector<Path>& paths);
  // Compares the entries at and below `path` with the backends, and invalidates those that differ.
  // With a `token`, it makes one step, as warm_subtree() does. Errors: not_found; timeout; invalid_argument.
  Result<VerifyReport> verify(const Context& ctx, PathView path, std::optional<std::string_view> token = {});
  // The most frequently read paths at and below `path`, hottest first. Reads of the previous run count less.
  std::vector<HotKey> hot_keys(PathView path, size_t limit);
  // Reads the hot keys that are not cached. Errors: timeout.
  Result<WarmReport> warm(const Context& ctx, PathView path);
  // One short step of loading all listings and files at and below `path`. `token` is empty at first and then
  // WarmReport::next. Errors: those of read_dir(); invalid_argument.
  Result<WarmReport> warm_subtree(const Context& ctx, PathView path, std::string_view token, WarmPass pass);
  // Erases the entries of an account (the first name below a mount) from all tiers, and returns the number of copies.
  // Errors: not_supported if the provider cannot scan; timeout and those of the provider, which may leave some entries.
  Result<uint64_t> purge(std::string_view account, Deadline deadline = Deadline::never());
  Result<void> close(Deadline deadline);
  // Must precede an exit and the end of a mount. Waits up to 12 s; see Coordinator::deferred_wait_end().
  void wait_for_late_requests() const;

 private:
  struct Mount {
    Path path;
    std::shared_ptr<CachedMount> file_system;
    bool uses_cache = false;
  };
  struct MountPlan;
  CacheLayer(Config config, std::shared_ptr<Log> log, std::shared_ptr<ProcessCache> process);
  // Blocks at its first call in a child of fork().
  std::shared_ptr<ProcessCache> process() const;
  CachedMountConfig mount_config(const OpenedMount& mount) const;
  // `source` may be nullptr, as returned by make_log_source().
  MountCache open_mount(const MountPlan& plan, std::unique_ptr<LogSource> source);
  // For a child of fork(), or after `root` has changed. `root` is nullptr unless the backend has one.
  MountCache reopen_mount(MountPlan plan, LocalRoot* root);
  std::vector<Mount> mounts() const;
  void report_mounts(ProcessCache& process, CacheReport& report) const;
  // Calls `visit` for the mount that contains `path`, with the relative path, and for each mount below, with its root.
  Result<void> for_each_mount(PathView path, const std::function<Result<void>(const Mount&, PathView)>& visit);
  // One step of work on all mounts of `path`, from `token` on. `step` may end it by setting `next` to its last path,
  // which becomes the token of the next step. Errors: invalid_argument; those of `step`.
  using MountStep = std::function<Result<void>(const Mount& mount, PathView relative, PathView after)>;
  Result<void> continue_in_mounts(PathView path, std::string_view token, std::string& next, const MountStep& step);

  const Config config_;
  const std::shared_ptr<Log> log_;
  mutable Mutex process_mutex_;  // held while a child joins, so that concurrent first calls join once
  mutable std::shared_ptr<ProcessCache> process_ RAGFS_GUARDED_BY(process_mutex_);  // nullptr in a new child
  std::atomic<bool> closed_{false};
  mutable Mutex mutex_;
  std::vector<Mount> mounts_ RAGFS_GUARDED_BY(mutex_);
  std::vector<uint64_t> removed_counts_ RAGFS_GUARDED_BY(mutex_);  // by CacheCounter; empty until an unmount
  std::atomic<bool> on_{true};
  const ForkGuard fork_guard_;
};

}  // namespace ragfs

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

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/latency_histogram.h"
#include "ragfs/base/log.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/prefetch/hot_keys.h"
#include "ragfs/cache/prefetch/warm_report.h"
#include "ragfs/cache/verify_report.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/coordination/coordinator.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/exception_barrier.h"
#include "ragfs/path.h"
#include "ragfs/provider.h"
#include "ragfs/runtime/caching/log_sources.h"

namespace ragfs {

class CachedMount;
class LocalRoot;
class ProcessCache;
struct CachedMountConfig;
struct MountCache;

// Returns the name of the enumerator.
std::string_view mode_name(CoordinationMode mode);

// The counters that are kept per mount (cache_counters.h).
struct CacheMountReport {
  std::string path;
  std::vector<std::pair<std::string, uint64_t>> counters;
  std::optional<CoordinationStatus> coordination;  // empty unless the mount is cached
  bool is_degraded = false;                        // every hit is revalidated, although `cache.shared` is not set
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
  std::vector<CacheMountReport> mounts;
  std::vector<std::pair<std::string, uint64_t>> provider_errors;  // by kind
  std::vector<CacheLatency> latencies;
  uint64_t inflight_active = 0;  // backend reads that other callers can share
  uint64_t retry_pending = 0;    // failed deletes that wait for a retry
  std::vector<ProviderMetric> provider_metrics;
  uint64_t hits = 0;
  uint64_t misses = 0;
  std::string availability;
};

// Cache keys consist of a backend identity and a path. A mount that lies inside the storage of another mount uses the
// identity of the outer one, so that both have the same key for a file.
struct IdentityLocation {
  MountedTree tree;          // of the outermost enclosing mount; without a backend, the mount itself is the tree
  std::string prefix = "/";  // the backend's root, relative to the root of the tree
};

// A backend that is open but not yet mounted.
struct OpenedMount {
  const MountConfig* config;
  std::shared_ptr<FileSystem> backend;
  IdentityLocation location;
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
  // Returns `backend`, which is mount.backend or a wrapper of it, with the cache in front. An uncached mount is wrapped
  // too, because its mutations must be announced. Sets `cached` if the mount uses the cache. If its hits need
  // revalidation, `warnings` gives the reason. Errors: config.
  Result<std::shared_ptr<FileSystem>> wrap(const OpenedMount& mount, std::shared_ptr<FileSystem> backend,
                                           const Path& path, bool& cached, std::vector<std::string>& warnings);

  // Removes the result of wrap() after an unmount. Its counters remain part of the totals in CacheReport::counters.
  void unwrap(const FileSystem* wrapped);

  CacheReport report() const;
  // Returns a function like check() that may outlive this object. If the provider responds, it also lets the circuit
  // breaker close, which otherwise waits for the next read.
  std::function<Result<void>(Deadline)> health_check() const;
  // Instance documents the following commands. Paths are absolute paths in the mount table.
  void set_on(bool on);
  Result<void> new_epoch(Deadline deadline);
  Result<void> invalidate(PathView path);
  // Makes this process revalidate its entries at and below `path` once.
  void suspect(PathView path);
  Result<VerifyReport> verify(const Context& ctx, PathView path);
  std::vector<HotKey> hot_keys(PathView path, size_t limit);
  Result<WarmReport> warm(const Context& ctx, PathView path);
  Result<WarmReport> warm_subtree(const Context& ctx, PathView path, std::string_view token, WarmPass pass);
  Result<uint64_t> purge(std::string_view account, Deadline deadline);
  Result<std::vector<ProviderDisk>> disks() const;
  Result<void> drain_disk(std::string_view directory, int64_t grace_ms, Deadline deadline);
  Result<void> attach_disk(std::string_view directory, Deadline deadline);
  Result<void> check(Deadline deadline);                // runs the provider's health check
  Result<std::string> try_provider(Deadline deadline);  // stores, reads and erases a test value
  std::vector<std::string> provider_warnings(Deadline deadline);
  Result<void> close(Deadline deadline);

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
  CachedMountConfig mount_config(const OpenedMount& mount, const Path& path) const;
  // `source` may be nullptr, as returned by make_log_source().
  MountCache open_mount(const MountPlan& plan, std::unique_ptr<LogSource> source);
  // For a child of fork(), or after `root` has changed. `root` is nullptr unless the backend is a localfs.
  MountCache reopen_mount(MountPlan plan, LocalRoot* root);
  // Returns the threshold and the callback that log the slow backend calls of a mount.
  SlowCalls slow_calls(const Path& mount) const;
  std::vector<Mount> mounts() const;
  void report_mounts(ProcessCache& process, CacheReport& report) const;
  // Calls `visit` for the mount that contains `path`, with the relative path, and for each mount below, with its root.
  Result<void> for_each_mount(PathView path, const std::function<Result<void>(const Mount&, PathView)>& visit);

  const Config config_;
  const std::shared_ptr<Log> log_;
  mutable Mutex process_mutex_;  // held while a child joins, so that concurrent first calls join once
  mutable std::shared_ptr<ProcessCache> process_ RAGFS_GUARDED_BY(process_mutex_);  // nullptr in a new child
  std::atomic<bool> closed_{false};
  mutable Mutex mutex_;
  std::vector<Mount> mounts_ RAGFS_GUARDED_BY(mutex_);
  std::vector<uint64_t> unwrapped_counts_ RAGFS_GUARDED_BY(mutex_);  // by CacheCounter; empty until an unmount
  std::atomic<bool> on_{true};
  const ForkGuard fork_guard_;
};

}  // namespace ragfs

// CacheLayer: the cache of one Instance.
//
// It wraps each backend in a CachedFileSystem, collects the statistics, and forwards administrative commands to the
// mounts. The provider and the coherence domain belong to the ProcessCache, which several instances can share.
// Thread-safety: all methods may be called from any thread. Call close() last.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/base/log.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/prefetch/hot_keys.h"
#include "ragfs/cache/prefetch/warm_report.h"
#include "ragfs/cache/verify_report.h"
#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/exception_barrier.h"
#include "ragfs/path.h"
#include "ragfs/provider.h"

namespace ragfs {

class CachedFileSystem;
class ProcessCache;

// The counters that are kept per mount (cache_counters.h).
struct CacheMountReport {
  std::string path;
  std::vector<std::pair<std::string, uint64_t>> counters;
  std::string lock_conflict;  // if the mount is not cached because another process had the writer lock: names it
};

// A latency histogram, for /metrics and `ragfs cache stats`.
struct CacheLatency {
  std::string name;   // without prefix: "get", "set", "delete", "inflight_wait", "backend_read", "backend_list"
  std::string mount;  // empty if it covers all mounts
  LatencySnapshot histogram;
};

// Three fields show whether the cache is in use:
// - `on` is the operator's switch (set_on()).
// - `state` is the state of the provider's circuit breaker (guarded_provider.h). "detached" means that the provider is
//   not called or probed, because there is no valid epoch or this process is a child of fork().
// - `availability` is the RecoveryStage (epoch_monitor.h): "active" with a valid epoch, "bypassed" without one,
//   "superseded" from the detection of another writer until rejoin(), and "closed" after shutdown. It is "off" if the
//   cache could not start or this process is a child of fork(). set_on() does not change it.
struct CacheReport {
  bool configured = false;  // if false, the other fields are not set
  bool on = false;          // false while the cache is turned off, and in a child of fork()
  std::string provider;
  bool outlives_process = false;                           // entries can survive a restart
  std::string state;                                       // circuit breaker: closed, open, probing or detached
  std::vector<std::pair<std::string, uint64_t>> counters;  // totals, including unmounted mounts
  std::vector<CacheMountReport> mounts;
  std::vector<std::pair<std::string, uint64_t>> provider_errors;  // by kind
  std::vector<CacheLatency> latencies;
  uint64_t inflight_active = 0;  // backend reads that other callers can share
  uint64_t retry_pending = 0;    // failed deletes that wait for a retry
  std::vector<ProviderMetric> provider_metrics;
  uint64_t hits = 0;
  uint64_t misses = 0;
  std::string availability;         // active, bypassed, superseded, closed or off
  std::string availability_reason;  // why it is not active
  bool warm = false;                // entries of the previous run are reused
};

// Cache keys consist of a backend identity and a path. A mount that lies inside the storage of another mount uses the
// identity of the outer one, so that both have the same key for a file.
struct IdentityLocation {
  std::string identity;      // of the outermost enclosing mount; empty = none, so the backend's own identity is used
  std::string prefix = "/";  // the backend's root, relative to the root of that mount
  std::string local_dir;     // localfs: the directory of that mount, on which the writer lock is taken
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
  // `mounts` are the mounts at start-up; the caller must still wrap() each one. A new ProcessCache needs them first,
  // because it may claim the epoch only after it has taken the writer locks of the cached backends.
  // Errors: config, for a provider that is unknown or not in this build; in strict mode, those of the provider. In
  // bypass mode, a provider that fails to start only adds to `warnings`.
  static Result<std::unique_ptr<CacheLayer>> open(const Config& config, const std::vector<OpenedMount>& mounts,
                                                  std::vector<std::string>& warnings, std::shared_ptr<Log> log);
  ~CacheLayer();
  CacheLayer(const CacheLayer&) = delete;
  CacheLayer& operator=(const CacheLayer&) = delete;

  // True if the cache is enabled both in this instance's configuration and in the one that opened the ProcessCache.
  // Otherwise no mount is cached.
  bool configured() const { return configured_; }
  // Returns the backend wrapped in a CachedFileSystem. An uncached mount is wrapped too, because its mutations must
  // invalidate other mounts of the same data. Sets `cached` if the mount uses the cache. If the cache was requested but
  // cannot be used, `warnings` gives the reason. Errors: config; those of ProcessCache::acquire().
  Result<std::shared_ptr<FileSystem>> wrap(const OpenedMount& mount, const Path& path, bool& cached,
                                           std::vector<std::string>& warnings);

  // Removes the result of wrap() after an unmount. Its counters remain part of the totals in CacheReport::counters.
  void unwrap(const FileSystem* wrapped);

  CacheReport report() const;
  // Returns a function like check() that may outlive this object. If the provider responds, it also lets the circuit
  // breaker close, which otherwise waits for the next read.
  std::function<Result<void>(Deadline)> health_check() const;
  // Instance documents the following commands. Paths are absolute paths in the mount table.
  void set_on(bool on);
  void flush();
  Result<void> new_epoch(Deadline deadline);
  Result<void> rejoin(Deadline deadline);
  Result<void> invalidate(PathView path);
  Result<VerifyReport> verify(const Context& ctx, PathView path);
  std::vector<HotKey> hot_keys(PathView path, size_t limit);
  Result<WarmReport> warm(const Context& ctx, PathView path);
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
    std::shared_ptr<CachedFileSystem> file_system;
    bool uses_cache = false;
    std::string lock_conflict;
  };
  explicit CacheLayer(const Config& config) : config_(config.cache), log_config_(config.log) {}
  // Errors: unavailable in a child of fork(), where the provider and the domain belong to the parent.
  Result<void> check_process() const;
  // Returns the threshold and the callback that log the slow backend calls of a mount.
  SlowCalls slow_calls(const Path& mount) const;
  std::vector<Mount> mounts() const;
  void report_counters(CacheReport& report) const;
  // Calls `visit` for the mount that contains `path`, with the relative path, and for each mount below, with its root.
  Result<void> for_each_mount(PathView path, const std::function<Result<void>(const Mount&, PathView)>& visit);

  const CacheConfig config_;
  const LogConfig log_config_;
  std::shared_ptr<Log> log_;
  std::shared_ptr<ProcessCache> process_;
  bool configured_ = false;
  std::atomic<bool> closed_{false};
  mutable Mutex mutex_;
  std::vector<Mount> mounts_ RAGFS_GUARDED_BY(mutex_);
  std::vector<uint64_t> unwrapped_counts_ RAGFS_GUARDED_BY(mutex_);  // by CacheCounter; empty until an unmount
  std::atomic<bool> on_{true};
};

}  // namespace ragfs

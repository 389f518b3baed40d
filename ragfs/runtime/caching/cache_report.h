// CacheReport: the state and the statistics of the cache of one Instance, for the metrics, health checks and commands.
//
// Thread-safety: value types. The functions may be called from any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/cache/stats/cache_counters.h"
#include "ragfs/cache/tiers/circuit_breaker.h"
#include "ragfs/coordination/coordinator.h"
#include "ragfs/provider.h"
#include "ragfs/runtime/caching/managed_mount.h"

namespace ragfs {

class ProcessCache;

// Returns the name of the enumerator.
std::string_view mode_name(CoordinationMode mode);

// Explains to users why a mount with CacheMountReport::is_non_local is not cached.
inline constexpr std::string_view kNonLocalReason =
    "not cached, because it has files on a network, FUSE or other non-local file system. Only opening such a file "
    "shows "
    "whether it has changed, so a cache would gain nothing. For cached reads, use a local disk, S3 or SQL";

// The state of one mount, with the counters that are kept per mount (cache_counters.h).
struct CacheMountReport {
  std::string path;
  std::vector<std::pair<std::string, uint64_t>> counters;
  std::optional<CoordinationStatus> coordination;  // empty unless the mount is cached
  bool is_degraded = false;                        // every hit is revalidated, although that is not intended
  bool is_exclusive = false;                       // see AgePolicy::is_exclusive()
  bool is_non_local = false;                       // see LocalRoot::is_local()
  std::string scan_warning;                        // see Scanner::warning()
  std::string check_advice;                        // set if checks of content take most of the backend's time
  int64_t upgrade_period_left_ms = 0;              // 0 outside such a period
};

// A latency histogram, for /metrics and `ragfs cache stats`.
struct CacheLatency {
  std::string name;   // without prefix: "get", "set", "delete", "inflight_wait", "backend_read", "backend_list"
  std::string mount;  // empty if it covers all mounts
  LatencySnapshot histogram;
};

// Three fields show whether the cache is in use:
// - `on` is the operator's switch (CacheManager::set_on()).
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
  uint64_t inflight_active = 0;  // running backend reads that other callers can join (single-flight)
  uint64_t retry_pending = 0;    // failed deletes that wait for a retry
  std::vector<ProviderMetric> provider_metrics;
  std::vector<ProviderDisk> disks;
  uint64_t hits = 0;
  uint64_t misses = 0;
  std::string availability;

  uint64_t count(CacheCounter counter) const { return configured ? counters[static_cast<size_t>(counter)].second : 0; }
};

// What a CacheManager contributes to its report.
struct CacheSnapshot {
  std::vector<ManagedMount> mounts;
  std::vector<uint64_t> removed_counts;  // of the mounts that no longer exist, by CacheCounter; may be empty
  bool is_on = false;
  bool is_closed = false;
  bool is_shared = false;  // CacheConfig::shared
};

// Returns the report of a cache that the configuration enables.
CacheReport make_cache_report(ProcessCache& process, const CacheSnapshot& snapshot);

}  // namespace ragfs

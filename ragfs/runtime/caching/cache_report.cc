#include "ragfs/runtime/caching/cache_report.h"

#include <algorithm>
#include <initializer_list>

#include "ragfs/fs/operation_stats.h"
#include "ragfs/runtime/caching/process_cache.h"
#include "ragfs/runtime/caching/reopening_file_system.h"

namespace ragfs {
namespace {

const char* breaker_state_name(BreakerState state) {
  switch (state) {
    case BreakerState::closed: return "closed";
    case BreakerState::open: return "open";
    case BreakerState::probing: return "probing";
  }
  return "closed";
}

// Returns advice if the mount has spent most of its time in the backend on checks that found no change, or else "".
std::string content_check_advice(const CachedFileSystem& cache, const OperationStats& calls) {
  constexpr uint64_t kMinChecks = 100;
  const LatencySnapshot checks = cache.content_checks();
  if (checks.count < kMinChecks) return "";
  // `calls` only estimates the time of reads and listings, so take those from the cache's own histograms.
  uint64_t total_ns = cache.backend_reads().sum_ns + cache.backend_listings().sum_ns;
  for (const OperationSnapshot& each : calls.snapshot()) {
    if (each.operation != Operation::read && each.operation != Operation::read_dir) total_ns += each.total_ns;
  }
  if (checks.sum_ns <= total_ns / 2) return "";
  return "most of the storage's time goes to checks of unchanged files. If no other program changes the files, set "
         "content_revalidate_ms to 60000";
}

void report_mounts(ProcessCache& process, const CacheSnapshot& snapshot, CacheReport& report) {
  std::vector<uint64_t> totals = snapshot.removed_counts;
  totals.resize(kCacheCounterCount);
  for (const ManagedMount& mount : snapshot.mounts) {
    const std::shared_ptr<CachedFileSystem> held = mount.file_system->cache();
    CachedFileSystem& cache = *held;
    CacheMountReport& own = report.mounts.emplace_back(CacheMountReport{.path = mount.path.text()});
    own.is_non_local = mount.file_system->is_non_local();
    if (mount.uses_cache && !own.is_non_local) {
      own.coordination = cache.coordinator().status();
      own.is_exclusive = cache.is_exclusive();
      own.scan_warning = cache.scan_warning();
      // In these two cases, each read would ask the backend with any setting.
      if (own.coordination->mode != CoordinationMode::revalidate && !snapshot.is_shared) {
        own.check_advice = content_check_advice(cache, *mount.backend_calls);
      }
      own.is_degraded = own.coordination->mode == CoordinationMode::revalidate && !snapshot.is_shared &&
                        !cache.coordinator().is_in_upgrade_period();
      const Deadline upgrade_end = cache.coordinator().upgrade_period_end();
      if (!upgrade_end.is_never()) own.upgrade_period_left_ms = upgrade_end.remaining_ns() / kNsPerMs;
    }
    report.latencies.push_back({"backend_read", own.path, cache.backend_reads()});
    report.latencies.push_back({"backend_list", own.path, cache.backend_listings()});
    for (size_t i = 0; i < kCacheCounterCount; ++i) {
      const auto counter = static_cast<CacheCounter>(i);
      const uint64_t value = cache.count(counter);
      totals[i] += value;
      if (counter <= kLastMountCounter) own.counters.emplace_back(kCacheCounterNames[i], value);
    }
  }
  for (size_t i = 0; i < kCacheCounterCount; ++i) {
    const uint64_t shared = process.core().counters().read(static_cast<CacheCounter>(i));
    report.counters.emplace_back(kCacheCounterNames[i], totals[i] + shared);
  }
}

// Adds the statistics of single-flight reads and of provider calls.
void report_provider_calls(CacheCore& core, CacheReport& report) {
  const auto count = [&](const char* name, uint64_t value) { report.counters.emplace_back(name, value); };
  const auto sum_flights = [&](std::atomic<uint64_t> InflightCounts::* counter) {
    return (core.fills().file_flights().counts().*counter).load() +
           (core.fills().listing_flights().counts().*counter).load();
  };
  const uint64_t followers = sum_flights(&InflightCounts::followers);
  const uint64_t timeouts = sum_flights(&InflightCounts::follower_timeouts);
  count("inflight_leader", sum_flights(&InflightCounts::leaders));
  count("inflight_follower", followers);
  count("inflight_backend_saved", followers - std::min(followers, timeouts));
  count("inflight_timeout", timeouts);
  count("inflight_replaced", sum_flights(&InflightCounts::leaders_replaced));
  count("inflight_aborted", sum_flights(&InflightCounts::leaders_aborted));
  count("inflight_overflow", sum_flights(&InflightCounts::overflows));
  const GuardCounts calls = core.provider().counts();
  uint64_t errors = 0;
  for (size_t i = 0; i < kErrorCodeCount; ++i) {
    if (calls.errors[i] == 0) continue;
    errors += calls.errors[i];
    report.provider_errors.emplace_back(kind_name(static_cast<ErrorCode>(i)), calls.errors[i]);
  }
  report.provider_trouble = core.provider().trouble();
  report.provider_hits = calls.hits;
  report.provider_misses = calls.misses;
  count("error", errors);
  count("provider_bypassed", calls.shed);
  count("breaker_opened", calls.opened);
  count("bypass_ms", calls.open_ns / 1'000'000);
  report.inflight_active = core.fills().file_flights().active() + core.fills().listing_flights().active();
  report.retry_pending = core.invalidation_worker().pending();
  const GuardLatencies latencies = core.provider().latencies();
  report.latencies.push_back({"get", "", latencies.gets});
  report.latencies.push_back({"set", "", latencies.puts});
  report.latencies.push_back({"delete", "", latencies.erases});
  LatencySnapshot waits = core.fills().file_flights().counts().waits.snapshot();
  waits += core.fills().listing_flights().counts().waits.snapshot();
  report.latencies.push_back({"inflight_wait", "", waits});
}

}  // namespace

std::string_view mode_name(CoordinationMode mode) {
  if (mode == CoordinationMode::host) return "host";
  if (mode == CoordinationMode::redis) return "redis";
  return "revalidate";
}

CacheReport make_cache_report(ProcessCache& process, const CacheSnapshot& snapshot) {
  CacheReport report;
  report.configured = true;
  CacheCore& core = process.core();
  report.on = snapshot.is_on;
  report.provider = process.provider().name();
  report.outlives_process = process.provider().capabilities().outlives_process;
  if (snapshot.is_closed) {
    report.availability = "closed";
  } else {
    report.availability = process.caches() ? "active" : "off";
  }
  report_mounts(process, snapshot, report);
  const auto sum = [&](std::initializer_list<CacheCounter> counters) {
    uint64_t total = 0;
    for (const CacheCounter counter : counters) total += report.count(counter);
    return total;
  };
  report.hits =
      sum({CacheCounter::file_hit, CacheCounter::directory_hit, CacheCounter::stat_hit, CacheCounter::negative_hit});
  report.misses = sum({CacheCounter::file_miss, CacheCounter::directory_miss, CacheCounter::stat_miss});
  report.state = breaker_state_name(core.provider().state());
  report.provider_metrics = process.provider().metrics();
  report.disks = process.provider().disks();
  if (const NearTier* near = core.near()) {
    for (ProviderMetric& metric : near->metrics()) report.provider_metrics.push_back(std::move(metric));
  }
  report_provider_calls(core, report);
  return report;
}

}  // namespace ragfs

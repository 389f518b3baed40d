#include "ragfs/runtime/admin/admin_reports.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <nlohmann/json.hpp>

#include "ragfs/build_config.h"
#include "ragfs/locks/borrowed_lock_status.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/runtime/instance.h"

namespace ragfs {
namespace {

// The values of other labels may be host paths or server addresses.
bool is_public_label(std::string_view name) {
  return name == "op" || name == "kind" || name == "status" || name == "errno" || name == "reason";
}

Json counters_json(const std::vector<std::pair<std::string, uint64_t>>& counters) {
  Json json = Json::object();
  for (const auto& [name, value] : counters) json[name] = value;
  return json;
}

Json coordination_json(const CacheReport& report) {
  Json json = Json::object();
  for (const CacheMountReport& mount : report.mounts) {
    if (!mount.coordination) continue;
    const CoordinationStatus& status = *mount.coordination;
    json[mount.path] = {
        {"mode", mode_name(status.mode)},        {"reason", status.reason}, {"exclusive", mount.is_exclusive},
        {"epoch_changes", status.epoch_changes}, {"gaps", status.gaps},     {"polls", status.polls},
        {"record_reads", status.record_reads}};
    for (size_t cause = 0; cause < kFloorCauseNames.size(); ++cause) {
      json[mount.path]["floor_rises"][std::string(kFloorCauseNames[cause])] = status.floor_rises[cause];
    }
    if (!mount.scan_warning.empty()) json[mount.path]["scan_warning"] = mount.scan_warning;
    if (!mount.check_advice.empty()) json[mount.path]["check_advice"] = mount.check_advice;
    if (mount.upgrade_period_left_ms > 0) json[mount.path]["upgrade_period_left_ms"] = mount.upgrade_period_left_ms;
  }
  return json;
}

Json histogram_json(const LatencySnapshot& latency) {
  return {{"count", latency.count}, {"sum_ns", latency.sum_ns}, {"buckets", latency.buckets}};
}

Json requests_json(const Instance& instance, const LatencyHistogram* request_latency) {
  uint64_t total = 0;
  uint64_t errors = 0;
  LatencySnapshot latency;
  for (const MountOperations& mount : instance.operations()) {
    for (const OperationSnapshot& stats : mount.operations) {
      total += stats.count;
      errors += stats.errors;
      // Without the weight, the operations that are always timed would dominate the quantiles.
      const uint64_t weight = is_sampled(stats.operation) ? kLatencySampling : 1;
      for (size_t i = 0; i < kLatencyBuckets; ++i) {
        latency.buckets[i] += stats.buckets[i] * weight;
        latency.count += stats.buckets[i] * weight;
      }
      latency.sum_ns += stats.avg_ns * stats.timed * weight;
    }
  }
  if (request_latency != nullptr) latency = request_latency->snapshot();
  return {{"total", total}, {"errors", errors}, {"latency", histogram_json(latency)}};
}

Json backend_json(const Instance& instance, const CacheReport& report) {
  uint64_t requests = 0;
  for (const MountedBackend& mount : instance.backends()) {
    if (mount.calls == nullptr) continue;
    for (const OperationSnapshot& stats : mount.calls->snapshot()) requests += stats.count;
  }
  LatencySnapshot latency;
  for (const CacheLatency& each : report.latencies) {
    if (each.name.starts_with("backend_")) latency += each.histogram;
  }
  return {{"requests", requests}, {"latency", histogram_json(latency)}};
}

LatencySnapshot latency_of(const BackendMetric& histogram) {
  LatencySnapshot latency{.sum_ns = static_cast<uint64_t>(histogram.value * 1e9)};
  for (const auto& [bound_s, cumulative] : histogram.buckets) {
    const uint64_t bound_ns = std::isinf(bound_s) ? UINT64_MAX : static_cast<uint64_t>(std::llround(bound_s * 1e9));
    latency.buckets[latency_bucket_of(bound_ns - 1)] += cumulative - latency.count;
    latency.count = cumulative;
  }
  return latency;
}

// Returns the HTTP requests of each mount in S3. They come from its metrics, so that both always agree.
Json s3_json(const Instance& instance) {
  Json mounts = Json::object();
  for (const MountedBackend& mount : instance.backends()) {
    Json kinds = Json::object();
    std::map<std::string, uint64_t> totals;
    for (const BackendMetric& metric : mount.backend->metrics()) {
      if (!metric.name.starts_with("ragfs_s3_")) continue;
      const auto value = static_cast<uint64_t>(metric.value);
      totals[metric.name] += value;
      if (metric.name == "ragfs_s3_requests_total") {
        kinds[metric.labels.at(0).second] = {{"requests", value}, {"latency", histogram_json({})}};
      } else if (metric.name == "ragfs_s3_request_duration_seconds") {  // follows the count of its kind
        kinds[metric.labels.at(0).second]["latency"] = histogram_json(latency_of(metric));
      }
    }
    if (kinds.empty()) continue;
    mounts[mount.path] = {{"kinds", std::move(kinds)},
                          {"errors", totals["ragfs_s3_errors_total"]},
                          {"sent_bytes", totals["ragfs_s3_sent_bytes_total"]},
                          {"received_bytes", totals["ragfs_s3_received_bytes_total"]}};
  }
  return mounts;
}

Json lock_waits_json(const Instance& instance) {
  const std::shared_ptr<BorrowedLockStatus>& borrowed = instance.locks().borrowed();
  const BorrowedLockFigures lent = borrowed == nullptr ? BorrowedLockFigures() : borrowed->figures();
  LockWaitTotals totals = lent.waits;
  uint64_t refused = lent.refused;
  for (const std::shared_ptr<PathLocks>& locks : instance.all_locks()) {
    const LockWaitTotals waits = locks->waits();
    totals.waits += waits.waits;
    totals.wait_ns += waits.wait_ns;
    totals.waiting += waits.waiting;
    refused += locks->refusals();
  }
  return {{"waits", totals.waits}, {"wait_ns", totals.wait_ns}, {"waiting", totals.waiting}, {"refused", refused}};
}

Json problems_json(const HealthReport& health) {
  Json problems = Json::array();
  for (const ComponentHealth& component : health.components) {
    if (!component.is_problem() && !component.is_slow()) continue;
    problems.push_back({{"subject", component.subject()}, {"reason", component.cause()}, {"hint", component.hint}});
  }
  return problems;
}

// Returns `total` without the value of `counter`. The counters are not read at one moment, so either may be larger.
uint64_t without_counter(uint64_t total, const CacheReport& report, CacheCounter counter) {
  return total - std::min(total, report.count(counter));
}

Json tiers_json(const CacheReport& report, HostDetails details) {
  Json tiers = Json::array();
  const auto add = [&](std::string_view kind, std::string_view name, std::string_view state, uint64_t objects,
                       uint64_t used_bytes, uint64_t capacity_bytes) {
    tiers.push_back({{"kind", kind},
                     {"name", name},
                     {"state", state},
                     {"objects", objects},
                     {"used_bytes", used_bytes},
                     {"capacity_bytes", capacity_bytes}});
  };
  std::map<std::string, uint64_t> metrics;
  for (const ProviderMetric& metric : report.provider_metrics) {
    if (metric.value > 0) metrics[metric.name] = static_cast<uint64_t>(metric.value);
  }
  const auto add_memory = [&](std::string_view kind, const std::string& prefix) {
    if (const uint64_t capacity_bytes = metrics[prefix + "capacity_bytes"]; capacity_bytes > 0) {
      add(kind, kind, "serving", metrics[prefix + "objects"], metrics[prefix + "bytes"], capacity_bytes);
      tiers.back()["cached_bytes"] = metrics[prefix + "cached_bytes"];
    }
  };
  add_memory("near", "near_");
  add_memory("memory", "dram_");
  size_t position = 0;
  for (const ProviderDisk& disk : report.disks) {
    const std::string name = details == HostDetails::shown ? disk.directory : std::to_string(position++);
    add("disk", name, disk.state_name(), disk.objects, disk.used_bytes, disk.capacity_bytes);
  }
  return tiers;
}

}  // namespace

CacheReport with_host_details(CacheReport report, HostDetails details) {
  if (details == HostDetails::shown) return report;
  for (CacheMountReport& mount : report.mounts) {
    if (mount.coordination) mount.coordination->reason.clear();
  }
  std::map<std::string, size_t> numbers;
  for (ProviderMetric& metric : report.provider_metrics) {
    for (auto& [name, value] : metric.labels) {
      if (!is_public_label(name)) value = std::to_string(numbers.try_emplace(value, numbers.size()).first->second);
    }
  }
  return report;
}

HealthReport with_host_details(HealthReport report, HostDetails details) {
  if (details == HostDetails::shown) return report;
  size_t position = 0;
  for (ComponentHealth& component : report.components) {
    // The detail of a disk without room has only sizes, which a caller needs in order to see the cause.
    const bool has_no_room =
        component.kind == ComponentKind::disk && component.degradation == Degradation::failing_writes;
    if (!has_no_room) component.detail.clear();
    if (component.kind == ComponentKind::disk) component.name = std::to_string(position++);
  }
  return report;
}

Json cache_stats_json(const Instance& instance, HostDetails details) {
  const CacheReport report = with_host_details(instance.cache_report(), details);
  const HealthReport health = with_host_details(instance.health().report(), details);
  const uint64_t lookups = report.hits + report.misses;
  Json json = {{"configured", report.configured},
               {"on", report.on},
               {"provider", report.provider},
               {"state", report.state},
               {"availability", health.availability_of(report)},
               {"problems", problems_json(health)},
               {"coordination", coordination_json(report)},
               {"hits", report.hits},
               {"misses", report.misses},
               {"hit_rate", lookups == 0 ? 0.0 : static_cast<double>(report.hits) / static_cast<double>(lookups)},
               {"inflight_active", report.inflight_active},
               {"retry_pending", report.retry_pending},
               {"counters", counters_json(report.counters)},
               {"mounts", Json::object()},
               {"latencies", Json::object()},
               {"provider_metrics", Json::object()}};
  for (const CacheMountReport& mount : report.mounts) json["mounts"][mount.path] = counters_json(mount.counters);
  for (const CacheLatency& latency : report.latencies) {
    const std::string name = latency.mount.empty() ? latency.name : latency.name + " " + latency.mount;
    json["latencies"][name] = {{"samples", latency.histogram.count},
                               {"p50_ns", latency.histogram.quantile_ns(0.5)},
                               {"p99_ns", latency.histogram.quantile_ns(0.99)}};
  }
  for (const ProviderMetric& metric : report.provider_metrics) {
    json["provider_metrics"][metric.full_name()] = json_number(metric.value);
  }
  return json;
}

Json status_json(const Instance& instance, int64_t uptime_ms, const LatencyHistogram* request_latency,
                 const FuseReports& fuse, HostDetails details) {
  const CacheReport report = with_host_details(instance.cache_report(), details);
  HealthReport health = with_host_details(instance.health().report(), details);
  if (fuse.health) health.components.push_back(fuse.health());
  return {{"version", RAGFS_VERSION},
          {"uptime_ms", uptime_ms},
          {"requests", requests_json(instance, request_latency)},
          {"cache",
           {{"configured", report.configured},
            {"on", report.on},
            {"provider", report.provider},
            {"availability", health.availability_of(report)},
            {"coordination", coordination_json(report)},
            {"hits", report.hits},
            {"misses", report.misses},
            // The first hit on a prefetched entry saves nothing, because the prefetch has read the storage instead.
            {"saved_reads", without_counter(report.hits, report, CacheCounter::prefetch_hit)},
            {"saved_bytes",
             without_counter(report.count(CacheCounter::bytes_from_cache), report, CacheCounter::prefetch_hit_bytes)},
            {"provider_hits", report.provider_hits},
            {"provider_misses", report.provider_misses}}},
          {"backend", backend_json(instance, report)},
          {"s3", s3_json(instance)},
          {"locks", lock_waits_json(instance)},
          {"components", components_json(health)},
          {"problems", problems_json(health)},
          {"tiers", tiers_json(report, details)}};
}

}  // namespace ragfs

// Builds the response of /metrics.
#include <fmt/format.h>

#include "ragfs/runtime/metrics/metrics_page.h"
#include "ragfs/server/dispatch/redaction.h"
#include "ragfs/server/routes/api.h"

namespace ragfs::server {
namespace {

double value_of(const std::atomic<uint64_t>& counter) { return static_cast<double>(counter.load()); }

void add_http(MetricsPage& page, const HttpCounters& counters) {
  page.add("ragfs_http_requests_total", value_of(counters.requests_total));
  for (size_t i = 2; i < counters.by_class.size(); ++i) {  // the index is status / 100: 2xx to 5xx
    page.add("ragfs_http_responses_total", value_of(counters.by_class[i]), {{"class", fmt::format("{}xx", i)}});
  }
  page.add("ragfs_http_connections_rejected_total", value_of(counters.connections_rejected));
  page.add("ragfs_http_connections_evicted_total", value_of(counters.connections_evicted));
  page.add("ragfs_http_fast_path_total", value_of(counters.fast_path_hits));
  page.add("ragfs_http_malformed_total", value_of(counters.malformed));
  page.add("ragfs_http_unauthorized_total", value_of(counters.unauthorized));
  page.add("ragfs_http_forbidden_total", value_of(counters.forbidden));
  page.add("ragfs_http_overloaded_total", value_of(counters.overloaded));
  page.add("ragfs_http_header_timeouts_total", value_of(counters.header_timeouts));
  page.add("ragfs_http_stalled_total", value_of(counters.stalled));
  page.add("ragfs_http_incomplete_responses_total", value_of(counters.incomplete_responses));
  page.add("ragfs_http_buffered_bytes", value_of(counters.buffered_bytes));
  page.add("ragfs_http_access_log_lost_total", value_of(counters.log_lines_lost));
  // Prometheus buckets are cumulative. The last bucket has no upper bound, so it contributes only to the total `count`.
  std::vector<MetricsPage::Bucket> buckets;
  uint64_t count = 0;
  for (size_t i = 0; i < HttpCounters::kBuckets; ++i) {
    count += counters.latency[i].load();
    if (i + 1 < HttpCounters::kBuckets) {
      buckets.push_back({static_cast<double>(HttpCounters::bound_us(i)) / 1e6, count});
    }
  }
  page.add_histogram("ragfs_http_request_duration_seconds", {}, buckets, count,
                     value_of(counters.latency_sum_us) / 1e6);
}

}  // namespace

std::string metrics_text(Services& services, const Caller& caller) {
  MetricsPage page;
  add_instance_metrics(page, services.instance, redact(caller, services.instance.cache_report()));
  const HealthReport health = services.instance.health().report();
  add_health_metrics(page, health);
  page.add("ragfs_degraded", health_problems(services, health).empty() ? 0 : 1);
  add_http(page, services.counters);
  page.add("ragfs_http_connections", static_cast<double>(services.connections.count()));
  page.add("ragfs_http_workers_busy", static_cast<double>(services.pool.busy()));
  page.add("ragfs_http_queue", static_cast<double>(services.pool.queued()));
  page.add("ragfs_http_handles", static_cast<double>(services.handles.size()));
  page.add("ragfs_http_handles_expired_total", static_cast<double>(services.handles.expired_total()));
  page.add("ragfs_http_handles_stale_total", static_cast<double>(services.handles.stale_total()));
  return page.text();
}

}  // namespace ragfs::server

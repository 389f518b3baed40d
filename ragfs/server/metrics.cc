// Builds the response of /metrics.
#include <fmt/format.h>

#include "ragfs/runtime/metrics_page.h"
#include "ragfs/server/api.h"
#include "ragfs/server/redaction.h"

namespace ragfs::server {
namespace {

double value_of(const std::atomic<uint64_t>& counter) { return static_cast<double>(counter.load()); }

void add_http(MetricsPage& page, const HttpCounters& counters) {
  page.counter("ragfs_http_requests_total", "Requests received.", value_of(counters.requests_total));
  page.begin_family("ragfs_http_responses_total", MetricsPage::Type::counter, "Responses by status class.");
  for (size_t i = 2; i < counters.by_class.size(); ++i) {  // the index is status / 100: 2xx to 5xx
    page.sample({{"class", fmt::format("{}xx", i)}}, value_of(counters.by_class[i]));
  }
  page.counter("ragfs_http_connections_total", "Connections accepted.", value_of(counters.connections_total));
  page.counter("ragfs_http_connections_rejected_total", "Connections rejected at max_connections.",
               value_of(counters.connections_rejected));
  page.counter("ragfs_http_connections_evicted_total", "Connections closed to make room for other clients.",
               value_of(counters.connections_evicted));
  page.counter("ragfs_http_fast_path_total", "Cache hits served without a worker.", value_of(counters.fast_path_hits));
  page.counter("ragfs_http_malformed_total", "Requests rejected by the HTTP parser.", value_of(counters.malformed));
  page.counter("ragfs_http_unauthorized_total", "Requests with a missing or unknown token.",
               value_of(counters.unauthorized));
  page.counter("ragfs_http_forbidden_total", "Requests rejected for their scope or origin.",
               value_of(counters.forbidden));
  page.counter("ragfs_http_overloaded_total", "Requests rejected because the queue or the body memory was full.",
               value_of(counters.overloaded));
  page.counter("ragfs_http_header_timeouts_total", "Connections closed at header_timeout_ms.",
               value_of(counters.header_timeouts));
  page.counter("ragfs_http_idle_timeouts_total", "Connections closed at idle_timeout_ms.",
               value_of(counters.idle_timeouts));
  page.counter("ragfs_http_stalled_total", "Connections closed because a body transfer was too slow.",
               value_of(counters.stalled));
  page.counter("ragfs_http_incomplete_responses_total", "Responses that were not sent completely.",
               value_of(counters.incomplete_responses));
  page.counter("ragfs_http_received_bytes_total", "Bytes of request bodies.", value_of(counters.body_bytes_in));
  page.counter("ragfs_http_sent_bytes_total", "Bytes of response bodies.", value_of(counters.body_bytes_out));
  page.gauge("ragfs_http_buffered_bytes", "Request bodies and large responses in memory.",
             value_of(counters.buffered_bytes));
  page.counter("ragfs_http_access_log_lost_total", "Lines that the access log dropped.",
               value_of(counters.log_lines_lost));
  page.begin_family("ragfs_http_request_duration_seconds", MetricsPage::Type::histogram,
                    "Time from the first byte of a request to the last byte of its response.");
  // Prometheus buckets are cumulative. The last bucket has no upper bound, so it contributes only to the total `count`.
  std::vector<MetricsPage::Bucket> buckets;
  uint64_t count = 0;
  for (size_t i = 0; i < HttpCounters::kBuckets; ++i) {
    count += counters.latency[i].load();
    if (i + 1 < HttpCounters::kBuckets)
      buckets.push_back({static_cast<double>(HttpCounters::bound_us(i)) / 1e6, count});
  }
  page.histogram({}, buckets, count, value_of(counters.latency_sum_us) / 1e6);
}

}  // namespace

std::string metrics_text(Services& services, const Caller& caller) {
  MetricsPage page;
  page.gauge("ragfs_build_info", "The version of the program.", 1, {{"version", std::string(services.version)}});
  const HealthReport health = services.instance.health().report();
  page.gauge("ragfs_degraded", "1 while /health reports a problem.", health_problems(services, health).empty() ? 0 : 1);
  add_health_metrics(page, health);
  page.gauge("ragfs_mounts", "Number of mounts.", static_cast<double>(services.instance.mounts().size()));
  add_cache_metrics(page, redact(caller, services.instance.cache_report()));
  add_operation_metrics(page, services.instance.operations());
  add_s3_metrics(page, services.instance.backends());
  add_http(page, services.counters);
  page.gauge("ragfs_http_connections", "Open connections.", static_cast<double>(services.connections.count()));
  page.gauge("ragfs_http_workers_busy", "Workers that are running a job.", static_cast<double>(services.pool.busy()));
  page.gauge("ragfs_http_queue", "Requests that wait for a worker.", static_cast<double>(services.pool.queued()));
  page.gauge("ragfs_http_handles", "Open handles.", static_cast<double>(services.handles.size()));
  page.counter("ragfs_http_handles_expired_total", "Handles whose lease expired.",
               static_cast<double>(services.handles.expired_total()));
  page.counter("ragfs_http_handles_stale_total", "Calls on stale handles.",
               static_cast<double>(services.handles.stale_total()));
  return page.text();
}

}  // namespace ragfs::server

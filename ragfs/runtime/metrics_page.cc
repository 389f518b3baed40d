#include "ragfs/runtime/metrics_page.h"

#include <fmt/format.h>
#include <prometheus/metric_family.h>
#include <prometheus/text_serializer.h>

#include <algorithm>

#include "ragfs/backends/s3/s3_stats.h"
#include "ragfs/runtime/factories.h"

namespace ragfs {
namespace {

prometheus::ClientMetric& add_series(prometheus::MetricFamily& family, const MetricsPage::Labels& labels) {
  prometheus::ClientMetric& series = family.metric.emplace_back();
  for (const auto& [name, value] : labels) series.label.push_back({name, value});
  return series;
}

// Providers list the samples of one family next to each other. The metrics of the disk tier and of the near cache are
// reported through the provider too, but are exported under their own prefixes.
void add_provider_metrics(MetricsPage& page, const std::vector<ProviderMetric>& metrics) {
  std::string last;
  for (const ProviderMetric& metric : metrics) {
    const std::string prefix = metric.name.starts_with("disk_")   ? "ragfs_store_"
                               : metric.name.starts_with("near_") ? "ragfs_cache_"
                                                                  : "ragfs_cache_provider_";
    const std::string name = prefix + metric.name;
    if (name != last) {
      page.begin_family(name, name.ends_with("_total") ? MetricsPage::Type::counter : MetricsPage::Type::gauge,
                        "Cache provider: " + metric.name + ".");
    }
    last = name;
    page.sample(metric.labels, metric.value);
  }
}

// Converts the histogram to cumulative buckets with bounds in seconds. Each bucket is a Prometheus series, so only
// every second bound is exported. The last bucket has no bound; it is included in +Inf.
void add_latency(MetricsPage& page, const MetricsPage::Labels& labels, const LatencySnapshot& latency) {
  std::vector<MetricsPage::Bucket> buckets;
  uint64_t count = 0;
  for (size_t i = 0; i < kLatencyBuckets; ++i) {
    count += latency.buckets[i];
    if (i % 2 == 0 && i + 1 < kLatencyBuckets) {
      buckets.push_back({static_cast<double>(latency_bucket_bound_ns(i)) / 1e9, count});
    }
  }
  page.histogram(labels, buckets, count, static_cast<double>(latency.sum_ns) / 1e9);
}

void add_cache_latencies(MetricsPage& page, const CacheReport& report) {
  std::string last;
  std::vector<CacheLatency> sorted = report.latencies;
  std::ranges::stable_sort(sorted, {}, &CacheLatency::name);  // groups them by family
  for (const CacheLatency& latency : sorted) {
    const std::string name = fmt::format("ragfs_cache_{}_latency_seconds", latency.name);
    if (name != last) page.begin_family(name, MetricsPage::Type::histogram, "Cache: latency of " + latency.name + ".");
    last = name;
    MetricsPage::Labels labels = {{"provider", report.provider}};
    if (!latency.mount.empty()) labels.emplace_back("mount", latency.mount);
    add_latency(page, labels, latency.histogram);
  }
}

// Counts of mounts that have been unmounted appear under mount="", so that the sum never decreases.
void add_cache_counters(MetricsPage& page, const CacheReport& report) {
  for (size_t i = 0; i < report.counters.size(); ++i) {
    const auto& [name, value] = report.counters[i];
    page.begin_family(fmt::format("ragfs_cache_{}_total", name), MetricsPage::Type::counter,
                      fmt::format("Cache: {}.", name));
    // The per-mount counters come first, in the same order in the totals and in each mount. The rest have only a total.
    if (report.mounts.empty() || i >= report.mounts[0].counters.size()) {
      page.sample({{"provider", report.provider}}, static_cast<double>(value));
      continue;
    }
    uint64_t unmounted = value;
    for (const CacheMountReport& mount : report.mounts) {
      const uint64_t count = mount.counters[i].second;
      unmounted -= std::min(unmounted, count);
      page.sample({{"provider", report.provider}, {"mount", mount.path}}, static_cast<double>(count));
    }
    if (unmounted != 0) page.sample({{"provider", report.provider}, {"mount", ""}}, static_cast<double>(unmounted));
  }
}

}  // namespace

MetricsPage::MetricsPage() = default;
MetricsPage::MetricsPage(MetricsPage&&) noexcept = default;
MetricsPage::~MetricsPage() = default;

void MetricsPage::counter(std::string_view name, std::string_view help, double value) {
  begin_family(name, Type::counter, help);
  sample({}, value);
}

void MetricsPage::gauge(std::string_view name, std::string_view help, double value, const Labels& labels) {
  begin_family(name, Type::gauge, help);
  sample(labels, value);
}

void MetricsPage::begin_family(std::string_view name, Type type, std::string_view help) {
  prometheus::MetricFamily& family = families_.emplace_back();
  family.name = name;
  family.help = help;
  family.type = type == Type::counter ? prometheus::MetricType::Counter
                : type == Type::gauge ? prometheus::MetricType::Gauge
                                      : prometheus::MetricType::Histogram;
}

void MetricsPage::sample(const Labels& labels, double value) {
  prometheus::ClientMetric& series = add_series(families_.back(), labels);
  // The family's type selects the field that is serialized.
  series.counter.value = value;
  series.gauge.value = value;
}

void MetricsPage::histogram(const Labels& labels, std::span<const Bucket> buckets, uint64_t count, double sum) {
  prometheus::ClientMetric::Histogram& histogram = add_series(families_.back(), labels).histogram;
  histogram.sample_count = count;
  histogram.sample_sum = sum;
  for (const Bucket& bucket : buckets) histogram.bucket.push_back({bucket.cumulative_count, bucket.upper_bound});
}

std::string MetricsPage::text() const { return prometheus::TextSerializer().Serialize(families_); }

void add_cache_metrics(MetricsPage& page, const CacheReport& report) {
  page.gauge("ragfs_cache_enabled", "1 while the cache is in use.", report.configured && report.on ? 1 : 0);
  if (!report.configured) return;
  page.gauge("ragfs_cache_provider_info", "The cache provider.", 1, {{"provider", report.provider}});
  page.gauge("ragfs_cache_breaker_open", "1 while the circuit breaker blocks calls to the provider.",
             report.state == "open" || report.state == "probing" ? 1 : 0);
  page.gauge("ragfs_cache_active", "1 while objects may be served; 0 when bypassed, superseded or closed.",
             report.availability == "active" ? 1 : 0);
  page.gauge("ragfs_cache_inflight_active", "Backend reads that other callers can share.",
             static_cast<double>(report.inflight_active));
  page.gauge("ragfs_cache_retry_pending", "Failed deletes that wait for a retry.",
             static_cast<double>(report.retry_pending));
  add_cache_counters(page, report);
  page.begin_family("ragfs_cache_provider_errors_total", MetricsPage::Type::counter,
                    "Failed calls to the provider, by kind.");
  for (const auto& [kind, count] : report.provider_errors) {
    page.sample({{"provider", report.provider}, {"kind", std::string(kind)}}, static_cast<double>(count));
  }
  add_cache_latencies(page, report);
  add_provider_metrics(page, report.provider_metrics);
}

void add_operation_metrics(MetricsPage& page, const std::vector<MountOperations>& mounts) {
  struct Family {
    const char* name;
    const char* help;
    uint64_t OperationSnapshot::* value;
  };
  const auto labels = [](const MountOperations& mount, const OperationSnapshot& stats) {
    return MetricsPage::Labels{{"mount", mount.path}, {"operation", std::string(operation_name(stats.operation))}};
  };
  for (const Family& family :
       {Family{"ragfs_operations_total", "Calls by mount and operation.", &OperationSnapshot::count},
        Family{"ragfs_operation_errors_total", "Failed calls by mount and operation.", &OperationSnapshot::errors}}) {
    page.begin_family(family.name, MetricsPage::Type::counter, family.help);
    for (const MountOperations& mount : mounts) {
      for (const OperationSnapshot& stats : mount.operations) {
        if (stats.count != 0) page.sample(labels(mount, stats), static_cast<double>(stats.*family.value));
      }
    }
  }
  page.begin_family("ragfs_operation_duration_seconds", MetricsPage::Type::histogram,
                    "Duration of calls by mount and operation.");
  for (const MountOperations& mount : mounts) {
    for (const OperationSnapshot& stats : mount.operations) {
      // Fast operations are sampled. The histogram covers only the timed calls, so its count is not `stats.count`.
      if (stats.timed == 0) continue;
      add_latency(page, labels(mount, stats),
                  {.count = stats.timed, .sum_ns = stats.avg_ns * stats.timed, .buckets = stats.buckets});
    }
  }
}

void add_s3_metrics(MetricsPage& page, const std::vector<MountedBackend>& mounts) {
  std::vector<std::pair<std::string, const s3::S3Stats*>> stores;  // by mount path
  for (const MountedBackend& mount : mounts) {
    if (const s3::S3Stats* const stats = s3_stats_of(*mount.backend)) stores.emplace_back(mount.path, stats);
  }
  if (stores.empty()) return;
  const auto sample = [&](const std::string& mount, std::string_view kind, const std::atomic<uint64_t>& count) {
    page.sample({{"mount", mount}, {"kind", std::string(kind)}}, static_cast<double>(count.load()));
  };
  const auto per_mount = [&](const char* name, const char* help, std::atomic<uint64_t> s3::S3Stats::* count) {
    page.begin_family(name, MetricsPage::Type::counter, help);
    for (const auto& [mount, stats] : stores) {
      page.sample({{"mount", mount}}, static_cast<double>((stats->*count).load()));
    }
  };
  page.begin_family("ragfs_s3_requests_total", MetricsPage::Type::counter, "S3 requests by kind, including retries.");
  for (const auto& [mount, stats] : stores) {
    for (size_t i = 0; i < s3::kS3CallCount; ++i) sample(mount, s3::kS3CallNames[i], stats->requests[i]);
  }
  per_mount("ragfs_s3_retries_total", "Retried S3 requests.", &s3::S3Stats::retries);
  page.begin_family("ragfs_s3_errors_total", MetricsPage::Type::counter, "Failed S3 requests by cause.");
  for (const auto& [mount, stats] : stores) {
    sample(mount, "throttled", stats->throttled);
    sample(mount, "server", stats->server_errors);
    sample(mount, "denied", stats->denied);
    sample(mount, "unreachable", stats->unreachable);
    sample(mount, "lost", stats->lost);
    sample(mount, "stalled", stats->stalled);
  }
  per_mount("ragfs_s3_sent_bytes_total", "Bytes of S3 request bodies.", &s3::S3Stats::sent_bytes);
  per_mount("ragfs_s3_received_bytes_total", "Bytes of S3 response bodies.", &s3::S3Stats::received_bytes);
  page.begin_family("ragfs_s3_request_duration_seconds", MetricsPage::Type::histogram,
                    "Duration of S3 requests by kind.");
  for (const auto& [mount, stats] : stores) {
    for (size_t i = 0; i < s3::kS3CallCount; ++i) {
      const LatencySnapshot latency = stats->latencies[i].snapshot();
      if (latency.count == 0) continue;
      add_latency(page, {{"mount", mount}, {"kind", std::string(s3::kS3CallNames[i])}}, latency);
    }
  }
}

}  // namespace ragfs

#include "ragfs/runtime/metrics_page.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/backends/s3/s3_stats.h"
#include "ragfs/runtime/factories.h"

namespace ragfs {
namespace {

std::string quote_label(std::string_view text) {
  std::string out;
  for (const char c : text) {
    if (c == '\\' || c == '"') out += '\\';
    out += c == '\n' ? ' ' : c;
  }
  return out;
}

// Those of one family follow each other.
void add_provider(MetricsPage& page, const std::vector<ProviderMetric>& metrics) {
  std::string last;
  for (const ProviderMetric& metric : metrics) {
    const std::string prefix = metric.name.starts_with("disk_")   ? "ragfs_store_"
                               : metric.name.starts_with("near_") ? "ragfs_cache_"
                                                                  : "ragfs_cache_provider_";
    const std::string name = prefix + metric.name;
    if (name != last) {
      page.head(name, name.ends_with("_total") ? "counter" : "gauge", "Of the provider: " + metric.name + ".");
    }
    last = name;
    page.sample(name, metric.labels, metric.value);
  }
}

// Prometheus' histogram in seconds, every second bucket. `labels`: as written between braces, "" for none.
void add_histogram(MetricsPage& page, const std::string& name, const std::string& labels,
                   const LatencySnapshot& figures) {
  const std::string comma = labels.empty() ? "" : ",";
  double below = 0;
  for (size_t i = 0; i < kLatencyBuckets; ++i) {
    below += static_cast<double>(figures.buckets[i]);
    const bool last = i + 1 == kLatencyBuckets;
    if (i % 2 != 0 && !last) continue;
    const std::string bound =
        last ? "+Inf" : fmt::format("{}", static_cast<double>(latency_bucket_bound_ns(i)) / 1'000'000'000);
    page.sample(name + "_bucket", fmt::format("{{{}{}le=\"{}\"}}", labels, comma, bound), below);
  }
  const std::string braced = labels.empty() ? "" : fmt::format("{{{}}}", labels);
  page.sample(name + "_sum", braced, static_cast<double>(figures.sum_ns) / 1e9);
  page.sample(name + "_count", braced, below);
}

void add_cache_latencies(MetricsPage& page, const CacheReport& report) {
  std::string last;
  std::vector<CacheLatency> sorted = report.latencies;
  std::ranges::stable_sort(sorted, {}, &CacheLatency::name);  // those of one family follow each other
  for (const CacheLatency& latency : sorted) {
    const std::string name = fmt::format("ragfs_cache_{}_latency_seconds", latency.name);
    if (name != last) page.head(name, "histogram", "Cache: time of " + latency.name + ".");
    last = name;
    std::string labels = fmt::format("provider=\"{}\"", quote_label(report.provider));
    if (!latency.mount.empty()) labels += fmt::format(",mount=\"{}\"", quote_label(latency.mount));
    add_histogram(page, name, labels, latency.figures);
  }
}

// What mounts count is shown of each; what those counted that have gone since, as of mount "".
void add_cache_counters(MetricsPage& page, const CacheReport& report) {
  const std::string provider = fmt::format("provider=\"{}\"", quote_label(report.provider));
  for (size_t i = 0; i < report.counters.size(); ++i) {
    const auto& [name, value] = report.counters[i];
    const std::string series = fmt::format("ragfs_cache_{}_total", name);
    page.head(series, "counter", fmt::format("Cache: {}.", name));
    if (report.mounts.empty() || i >= report.mounts[0].counters.size()) {
      page.sample(series, fmt::format("{{{}}}", provider), static_cast<double>(value));
      continue;
    }
    uint64_t gone = value;
    for (const CacheMountReport& mount : report.mounts) {
      const uint64_t of_mount = mount.counters[i].second;
      gone -= std::min(gone, of_mount);
      page.sample(series, fmt::format("{{{},mount=\"{}\"}}", provider, quote_label(mount.path)),
                  static_cast<double>(of_mount));
    }
    if (gone != 0) page.sample(series, fmt::format("{{{},mount=\"\"}}", provider), static_cast<double>(gone));
  }
}

}  // namespace

void MetricsPage::head(std::string_view name, std::string_view type, std::string_view help) {
  text_ += fmt::format("# HELP {} {}\n# TYPE {} {}\n", name, help, name, type);
}

void MetricsPage::sample(std::string_view name, std::string_view labels, double value) {
  text_ += fmt::format("{}{} {}\n", name, labels, value);
}

void MetricsPage::one(std::string_view name, std::string_view type, std::string_view help, double value) {
  head(name, type, help);
  sample(name, "", value);
}

void add_cache_metrics(MetricsPage& page, const CacheReport& report) {
  page.gauge("ragfs_cache_enabled", "1 while the cache is in use.", report.configured && report.on ? 1 : 0);
  if (!report.configured) return;
  page.head("ragfs_cache_provider_info", "gauge", "The provider behind the cache.");
  page.sample("ragfs_cache_provider_info", fmt::format("{{provider=\"{}\"}}", quote_label(report.provider)), 1);
  page.gauge("ragfs_cache_breaker_open", "1 while calls to the provider are not made because they fail.",
             report.state == "open" || report.state == "probing" ? 1 : 0);
  page.gauge("ragfs_cache_active", "1 while objects may be served; 0 when bypassed, superseded or closed.",
             report.availability == "active" ? 1 : 0);
  page.gauge("ragfs_cache_inflight_active", "Backend reads that others may join.",
             static_cast<double>(report.inflight_active));
  page.gauge("ragfs_cache_retry_pending", "Erases that wait to be made again.",
             static_cast<double>(report.retry_pending));
  add_cache_counters(page, report);
  page.head("ragfs_cache_provider_errors_total", "counter", "Failed calls to the provider, by kind.");
  for (const auto& [kind, count] : report.provider_errors) {
    page.sample("ragfs_cache_provider_errors_total",
                fmt::format("{{provider=\"{}\",kind=\"{}\"}}", quote_label(report.provider), kind),
                static_cast<double>(count));
  }
  add_cache_latencies(page, report);
  add_provider(page, report.provider_metrics);
}

void add_operation_metrics(MetricsPage& page, const std::vector<MountOperations>& mounts) {
  constexpr std::string_view kLatency = "ragfs_operation_duration_seconds";
  struct Family {
    const char* name;
    const char* help;
    uint64_t OperationSnapshot::* value;
  };
  const auto labels = [](const MountOperations& mount, const OperationSnapshot& of) {
    return fmt::format("mount=\"{}\",operation=\"{}\"", quote_label(mount.path), operation_name(of.operation));
  };
  for (const Family& family :
       {Family{"ragfs_operations_total", "Calls by mount and operation.", &OperationSnapshot::count},
        Family{"ragfs_operation_errors_total", "Those that failed.", &OperationSnapshot::errors}}) {
    page.head(family.name, "counter", family.help);
    for (const MountOperations& mount : mounts) {
      for (const OperationSnapshot& of : mount.operations) {
        if (of.count == 0) continue;
        page.sample(family.name, fmt::format("{{{}}}", labels(mount, of)), static_cast<double>(of.*family.value));
      }
    }
  }
  page.head(kLatency, "histogram", "Time of calls by mount and operation.");
  for (const MountOperations& mount : mounts) {
    for (const OperationSnapshot& of : mount.operations) {
      if (of.timed == 0) continue;
      add_histogram(page, std::string(kLatency), labels(mount, of),
                    {.count = of.timed, .sum_ns = of.avg_ns * of.timed, .buckets = of.buckets});
    }
  }
}

void add_s3_metrics(MetricsPage& page, const std::vector<MountedBackend>& mounts) {
  std::vector<std::pair<std::string, const s3::S3Stats*>> stores;  // with the mount's label
  for (const MountedBackend& mount : mounts) {
    const s3::S3Stats* const stats = s3_stats_of(*mount.backend);
    if (stats != nullptr) stores.emplace_back(fmt::format("mount=\"{}\"", quote_label(mount.path)), stats);
  }
  if (stores.empty()) return;
  const auto family = [&](const char* name, const char* help, const auto& add) {
    page.head(name, "counter", help);
    for (const auto& [mount, stats] : stores) add(mount, *stats);
  };
  const auto one = [&](const char* name, const char* help, std::atomic<uint64_t> s3::S3Stats::* value) {
    family(name, help, [&](const std::string& mount, const s3::S3Stats& stats) {
      page.sample(name, fmt::format("{{{}}}", mount), static_cast<double>((stats.*value).load()));
    });
  };
  constexpr const char* kRequests = "ragfs_s3_requests_total";
  family(kRequests, "Requests to the store by kind, repeated ones included.",
         [&](const auto& mount, const auto& stats) {
           for (size_t i = 0; i < s3::kS3CallCount; ++i) {
             page.sample(kRequests, fmt::format("{{{},kind=\"{}\"}}", mount, s3::kS3CallNames[i]),
                         static_cast<double>(stats.requests[i].load()));
           }
         });
  one("ragfs_s3_retries_total", "Those that repeat a failed one.", &s3::S3Stats::repeated);
  constexpr const char* kErrors = "ragfs_s3_errors_total";
  family(kErrors, "Requests to the store that failed, by what was wrong.", [&](const auto& mount, const auto& stats) {
    const std::pair<const char*, const std::atomic<uint64_t>*> kinds[] = {
        {"throttled", &stats.throttled}, {"server", &stats.server_errors},
        {"refused", &stats.refused},     {"unreachable", &stats.unreachable},
        {"lost", &stats.lost},           {"stalled", &stats.stalled}};
    for (const auto& [kind, count] : kinds) {
      page.sample(kErrors, fmt::format("{{{},kind=\"{}\"}}", mount, kind), static_cast<double>(count->load()));
    }
  });
  one("ragfs_s3_sent_bytes_total", "Bytes of requests' bodies.", &s3::S3Stats::sent_bytes);
  one("ragfs_s3_received_bytes_total", "Bytes of answers' bodies.", &s3::S3Stats::received_bytes);
  const std::string latency = "ragfs_s3_request_duration_seconds";
  page.head(latency, "histogram", "Time of requests to the store by kind.");
  for (const auto& [mount, stats] : stores) {
    for (size_t i = 0; i < s3::kS3CallCount; ++i) {
      const LatencySnapshot figures = stats->latencies[i].snapshot();
      if (figures.count == 0) continue;
      add_histogram(page, latency, fmt::format("{},kind=\"{}\"", mount, s3::kS3CallNames[i]), figures);
    }
  }
}

}  // namespace ragfs

#include "ragfs/runtime/metrics/metrics_page.h"

#include <fmt/format.h>
#include <prometheus/metric_family.h>
#include <prometheus/text_serializer.h>

#include <algorithm>

#include "ragfs/backend.h"
#include "ragfs/build_config.h"
#include "ragfs/fs/utf8.h"
#include "ragfs/mirror/mirror.h"

namespace ragfs {
namespace {

// Returns the second cell of each table row of the form "| `NAME{LABELS}` | HELP |", by name. The labels are optional.
std::map<std::string_view, std::string_view> parse_help_texts(std::string_view text) {
  constexpr std::string_view kRow = "\n| `";
  constexpr std::string_view kNextCell = " | ";
  std::map<std::string_view, std::string_view> help;
  for (size_t at = text.find(kRow); at != std::string_view::npos; at = text.find(kRow)) {
    text.remove_prefix(at + kRow.size());
    const std::string_view row = text.substr(0, text.find('\n'));
    const size_t name_end = row.find(kNextCell);
    if (name_end == std::string_view::npos) continue;
    const std::string_view rest = row.substr(name_end + kNextCell.size());
    help.emplace(row.substr(0, row.find_first_of("{`")), rest.substr(0, rest.find(" |")));
  }
  return help;
}

// Prometheus rejects the whole page if a label is not UTF-8, and paths may be any bytes. Invalid bytes become %XX
// instead of U+FFFD, so that two such paths remain distinct series.
std::string to_label_value(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const auto first_byte = static_cast<unsigned char>(text.front());
    const char32_t code = take_code_point(text);
    if (code > kMaxCodePoint) {
      out += fmt::format("%{:02X}", first_byte);
    } else {
      append_utf8(out, code);
    }
  }
  return out;
}

prometheus::ClientMetric& add_series(prometheus::MetricFamily& family, const MetricsPage::Labels& labels) {
  prometheus::ClientMetric& series = family.metric.emplace_back();
  for (const auto& [name, value] : labels) series.label.push_back({name, to_label_value(value)});
  return series;
}

// The cache and its providers count time in whole units, as in "check_ns_total". Prometheus requires seconds.
void add_in_base_unit(MetricsPage& page, std::string name, double value, const MetricsPage::Labels& labels) {
  constexpr std::pair<std::string_view, double> kUnitsPerSecond[] = {{"_ns", 1e9}, {"_us", 1e6}, {"_ms", 1e3}};
  const size_t unit_end = name.ends_with("_total") ? name.rfind('_') : name.size();
  for (const auto& [unit, per_second] : kUnitsPerSecond) {
    if (!std::string_view(name).substr(0, unit_end).ends_with(unit)) continue;
    name.replace(unit_end - unit.size(), unit.size(), "_seconds");
    value /= per_second;
    break;
  }
  page.add(name, value, labels);
}

// The metrics of the disk tier and of the near cache are reported through the provider too, but are exported under
// their own prefixes.
void add_provider_metrics(MetricsPage& page, const std::vector<ProviderMetric>& metrics) {
  for (const ProviderMetric& metric : metrics) {
    std::string prefix = "ragfs_cache_provider_";
    if (metric.name.starts_with("disk_")) prefix = "ragfs_store_";
    if (metric.name.starts_with("near_")) prefix = "ragfs_cache_";
    add_in_base_unit(page, prefix + metric.name, metric.value, metric.labels);
  }
}

void add_latency(MetricsPage& page, std::string_view name, const MetricsPage::Labels& labels,
                 const LatencySnapshot& latency) {
  const std::vector<MetricsPage::Bucket> buckets = latency.exported_buckets();
  page.add_histogram(name, labels, buckets, buckets.back().second, static_cast<double>(latency.sum_ns) / 1e9);
}

// Counts of mounts that have been unmounted appear under mount="", so that the sum never decreases.
void add_cache_counters(MetricsPage& page, const CacheReport& report) {
  for (size_t i = 0; i < report.counters.size(); ++i) {
    const std::string name = fmt::format("ragfs_cache_{}_total", report.counters[i].first);
    const uint64_t total = report.counters[i].second;
    // The per-mount counters come first, in the same order in the totals and in each mount. The rest have only a total.
    if (report.mounts.empty() || i >= report.mounts[0].counters.size()) {
      add_in_base_unit(page, name, static_cast<double>(total), {{"provider", report.provider}});
      continue;
    }
    uint64_t unmounted = total;
    for (const CacheMountReport& mount : report.mounts) {
      const uint64_t count = mount.counters[i].second;
      unmounted -= std::min(unmounted, count);
      page.add(name, static_cast<double>(count), {{"provider", report.provider}, {"mount", mount.path}});
    }
    if (unmounted != 0) page.add(name, static_cast<double>(unmounted), {{"provider", report.provider}, {"mount", ""}});
  }
}

void add_coordination_metrics(MetricsPage& page, const CacheMountReport& mount) {
  if (!mount.coordination) return;
  const CoordinationStatus& status = *mount.coordination;
  for (const CoordinationMode mode : {CoordinationMode::host, CoordinationMode::redis, CoordinationMode::revalidate}) {
    page.add("ragfs_cache_coordination_mode", status.mode == mode ? 1 : 0,
             {{"mount", mount.path}, {"mode", std::string(mode_name(mode))}});
  }
  const MetricsPage::Labels labels = {{"mount", mount.path}};
  page.add("ragfs_cache_coordination_degraded", mount.is_degraded ? 1 : 0, labels);
  page.add("ragfs_cache_coordination_epoch_changes_total", static_cast<double>(status.epoch_changes), labels);
  page.add("ragfs_cache_coordination_gaps_total", static_cast<double>(status.gaps), labels);
  page.add("ragfs_cache_scans_behind", mount.scan_warning.empty() ? 0 : 1, labels);
  page.add("ragfs_cache_exclusive", mount.is_exclusive ? 1 : 0, labels);
  for (size_t cause = 0; cause < kFloorCauseNames.size(); ++cause) {
    page.add("ragfs_cache_coordination_floor_rises_total", static_cast<double>(status.floor_rises[cause]),
             {{"mount", mount.path}, {"cause", std::string(kFloorCauseNames[cause])}});
  }
}

// Omits operations that were never called.
void add_operation_metrics(MetricsPage& page, const MountOperations& mount) {
  for (const OperationSnapshot& stats : mount.operations) {
    if (stats.count == 0) continue;
    const MetricsPage::Labels labels = {{"mount", mount.path},
                                        {"operation", std::string(operation_name(stats.operation))}};
    page.add("ragfs_operations_total", static_cast<double>(stats.count), labels);
    page.add("ragfs_operation_errors_total", static_cast<double>(stats.errors), labels);
    // Fast operations are sampled. The histogram covers only the timed calls, so its count is not `stats.count`.
    if (stats.timed == 0) continue;
    add_latency(page, "ragfs_operation_duration_seconds", labels,
                {.count = stats.timed, .sum_ns = stats.avg_ns * stats.timed, .buckets = stats.buckets});
  }
}

}  // namespace

MetricsPage::MetricsPage() : help_(parse_help_texts(metrics_reference())) {}
MetricsPage::MetricsPage(MetricsPage&&) noexcept = default;
MetricsPage::~MetricsPage() = default;

prometheus::MetricFamily& MetricsPage::family(std::string_view name) {
  if (const auto found = positions_.find(name); found != positions_.end()) return families_[found->second];
  positions_.emplace(name, families_.size());
  prometheus::MetricFamily& created = families_.emplace_back();
  created.name = name;
  if (const auto found = help_.find(name); found != help_.end()) created.help = found->second;
  std::erase(created.help, '`');
  return created;
}

void MetricsPage::add(std::string_view name, double value, const Labels& labels) {
  prometheus::MetricFamily& target = family(name);
  target.type = name.ends_with("_total") ? prometheus::MetricType::Counter : prometheus::MetricType::Gauge;
  prometheus::ClientMetric& series = add_series(target, labels);
  // The family's type selects the field that is serialized.
  series.counter.value = value;
  series.gauge.value = value;
}

void MetricsPage::add_histogram(std::string_view name, const Labels& labels, std::span<const Bucket> buckets,
                                uint64_t count, double sum) {
  prometheus::MetricFamily& target = family(name);
  target.type = prometheus::MetricType::Histogram;
  prometheus::ClientMetric::Histogram& histogram = add_series(target, labels).histogram;
  histogram.sample_count = count;
  histogram.sample_sum = sum;
  for (const auto& [bound, cumulative] : buckets) histogram.bucket.push_back({cumulative, bound});
}

std::string MetricsPage::text() const { return prometheus::TextSerializer().Serialize(families_); }

void add_instance_metrics(MetricsPage& page, const Instance& instance, const CacheReport& cache) {
  page.add("ragfs_build_info", 1, {{"version", RAGFS_VERSION}});
  add_process_metrics(page);
  const std::vector<MountOperations> mounts = instance.operations();
  page.add("ragfs_mounts", static_cast<double>(mounts.size()));
  for (const MountOperations& mount : mounts) add_operation_metrics(page, mount);
  add_cache_metrics(page, cache);
  add_backend_metrics(page, instance.backends());
  for (const auto& mirror : instance.mirrors()) {
    const BackupStatus status = mirror->status();
    for (const auto& [name, value] : metrics_of(status)) {
      page.add(name, value, {{"mount", status.mount}, {"backend", status.name}});
    }
  }
}

void add_cache_metrics(MetricsPage& page, const CacheReport& report) {
  page.add("ragfs_cache_enabled", report.configured && report.on ? 1 : 0);
  if (!report.configured) return;
  page.add("ragfs_cache_provider_info", 1, {{"provider", report.provider}});
  page.add("ragfs_cache_breaker_open", report.state == "open" || report.state == "probing" ? 1 : 0);
  page.add("ragfs_cache_active", report.availability == "active" ? 1 : 0);
  page.add("ragfs_cache_inflight_active", static_cast<double>(report.inflight_active));
  page.add("ragfs_cache_retry_pending", static_cast<double>(report.retry_pending));
  add_cache_counters(page, report);
  for (const CacheMountReport& mount : report.mounts) add_coordination_metrics(page, mount);
  for (const auto& [kind, count] : report.provider_errors) {
    page.add("ragfs_cache_provider_errors_total", static_cast<double>(count),
             {{"provider", report.provider}, {"kind", kind}});
  }
  for (const CacheLatency& latency : report.latencies) {
    MetricsPage::Labels labels = {{"provider", report.provider}};
    if (!latency.mount.empty()) labels.emplace_back("mount", latency.mount);
    add_latency(page, fmt::format("ragfs_cache_{}_latency_seconds", latency.name), labels, latency.histogram);
  }
  add_provider_metrics(page, report.provider_metrics);
}

void add_backend_metrics(MetricsPage& page, const std::vector<MountedBackend>& mounts) {
  for (const MountedBackend& mount : mounts) {
    for (BackendMetric& metric : mount.backend->metrics()) {
      metric.labels.emplace(metric.labels.begin(), "mount", mount.path);
      if (metric.buckets.empty()) {
        page.add(metric.name, metric.value, metric.labels);
      } else {
        page.add_histogram(metric.name, metric.labels, metric.buckets, metric.buckets.back().second, metric.value);
      }
    }
  }
}

}  // namespace ragfs

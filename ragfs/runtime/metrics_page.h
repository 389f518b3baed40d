// MetricsPage: a page of figures in Prometheus' text format, and those that every interface has.
//
// For: /metrics of the HTTP server and of the Python module. Not for: counting. docs/metrics.md explains the series.
// Thread-safety: belongs to one thread.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "ragfs/runtime/cache_layer.h"
#include "ragfs/runtime/instance.h"

namespace ragfs {

class MetricsPage {
 public:
  void counter(std::string_view name, std::string_view help, double value) { one(name, "counter", help, value); }
  void gauge(std::string_view name, std::string_view help, double value) { one(name, "gauge", help, value); }
  // Begins a family; its samples follow. `type`: "counter", "gauge", "histogram".
  void head(std::string_view name, std::string_view type, std::string_view help);
  // `labels` with their braces; "" for none.
  void sample(std::string_view name, std::string_view labels, double value);
  std::string take() && { return std::move(text_); }

 private:
  void one(std::string_view name, std::string_view type, std::string_view help, double value);
  std::string text_;
};

void add_cache_metrics(MetricsPage& page, const CacheReport& report);
// Those of every mount with at least one call. Latencies of fast operations are sampled.
void add_operation_metrics(MetricsPage& page, const std::vector<MountOperations>& mounts);

// What mounts of s3fs ask of their stores; nothing where there are none.
void add_s3_metrics(MetricsPage& page, const std::vector<MountedBackend>& mounts);

}  // namespace ragfs

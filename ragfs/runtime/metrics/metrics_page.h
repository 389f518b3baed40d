// MetricsPage: a snapshot of metric families, serialized by prometheus-cpp.
//
// Used for /metrics of the HTTP server and of the Python module. The counters stay with their owners, so the hot path
// never calls prometheus-cpp. The HELP text of a family is its row in docs/reference/metrics.md, so a new family needs
// a row. Thread-safety: not synchronized.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/runtime/caching/cache_report.h"
#include "ragfs/runtime/instance.h"

namespace prometheus {
struct MetricFamily;
}

namespace ragfs {

// The text of docs/reference/metrics.md. CMake generates the definition (cmake/Targets.cmake).
std::string_view metrics_reference();

class MetricsPage {
 public:
  using Labels = std::vector<std::pair<std::string, std::string>>;  // names and unescaped values
  using Bucket = std::pair<double, uint64_t>;                       // an upper bound and its cumulative count

  MetricsPage();
  MetricsPage(MetricsPage&&) noexcept;
  ~MetricsPage();

  // Adds a sample of a counter if `name` ends in "_total", and otherwise of a gauge. Families may be interleaved.
  void add(std::string_view name, double value, const Labels& labels = {});
  // `buckets` are in ascending order. The +Inf bucket is `count`, and may be omitted.
  void add_histogram(std::string_view name, const Labels& labels, std::span<const Bucket> buckets, uint64_t count,
                     double sum);

  // Returns the page in the Prometheus text format.
  std::string text() const;
  const std::vector<prometheus::MetricFamily>& families() const { return families_; }

 private:
  // Creates the family at the first call for `name`.
  prometheus::MetricFamily& family(std::string_view name);

  std::map<std::string_view, std::string_view> help_;     // by name; views of metrics_reference()
  std::map<std::string, size_t, std::less<>> positions_;  // in families_, by name
  std::vector<prometheus::MetricFamily> families_;
};

// Adds the series of the process, the mounts and the cache. `cache` is the instance's cache report, from which the
// caller may have removed host details.
void add_instance_metrics(MetricsPage& page, const Instance& instance, const CacheReport& cache);

// Parts of add_instance_metrics().
void add_cache_metrics(MetricsPage& page, const CacheReport& report);
void add_backend_metrics(MetricsPage& page, const std::vector<MountedBackend>& mounts);
// The standard process_* series. Omits those that the system does not reveal.
void add_process_metrics(MetricsPage& page);

}  // namespace ragfs

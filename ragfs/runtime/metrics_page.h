// MetricsPage: a snapshot of metric families, serialized by prometheus-cpp.
//
// Used for /metrics of the HTTP server and of the Python module. The counters stay with their owners, so the hot path
// never calls prometheus-cpp. docs/metrics.md describes the series.
// Thread-safety: not synchronized.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/runtime/cache_layer.h"
#include "ragfs/runtime/instance.h"

namespace prometheus {
struct MetricFamily;
}

namespace ragfs {

class MetricsPage {
 public:
  enum class Type : uint8_t { counter, gauge, histogram };
  using Labels = std::vector<std::pair<std::string, std::string>>;  // names and unescaped values
  struct Bucket {
    double upper_bound = 0;
    uint64_t cumulative_count = 0;
  };

  MetricsPage();
  MetricsPage(MetricsPage&&) noexcept;
  ~MetricsPage();

  // Add a family with a single sample.
  void counter(std::string_view name, std::string_view help, double value);
  void gauge(std::string_view name, std::string_view help, double value, const Labels& labels = {});

  // Starts a family. sample() and histogram() add to the family that was started last.
  void begin_family(std::string_view name, Type type, std::string_view help);
  void sample(const Labels& labels, double value);
  // `buckets` are the finite buckets in ascending order. The +Inf bucket is `count`.
  void histogram(const Labels& labels, std::span<const Bucket> buckets, uint64_t count, double sum);

  // Returns the page in the Prometheus text format.
  std::string text() const;
  const std::vector<prometheus::MetricFamily>& families() const { return families_; }

 private:
  std::vector<prometheus::MetricFamily> families_;
};

void add_cache_metrics(MetricsPage& page, const CacheReport& report);
// Omits operations that were never called. Latencies of fast operations are sampled.
void add_operation_metrics(MetricsPage& page, const std::vector<MountOperations>& mounts);
void add_s3_metrics(MetricsPage& page, const std::vector<MountedBackend>& mounts);

}  // namespace ragfs

// Checks that /metrics exports every metric of the cache RFC, and the values of some series.
#include <gtest/gtest.h>

#include <regex>
#include <set>
#include <string>

#include "ragfs/server/routes/api.h"
#include "tests/support/dispatcher_fixture.h"

namespace ragfs::server {
namespace {

// The series that implement the RFC's metrics, without the prefix "ragfs_cache_".
constexpr std::string_view kRfcSeries[] = {"file_hit_total",
                                           "file_miss_total",
                                           "directory_hit_total",
                                           "directory_miss_total",
                                           "bypass_total",
                                           "stale_generation_total",
                                           "set_total",
                                           "fill_total",
                                           "set_failed_total",
                                           "delete_total",
                                           "delete_failed_total",
                                           "invalidation_total",
                                           "subtree_generation_bump_failed_total",
                                           "error_total",
                                           "bytes_from_cache_total",
                                           "bytes_from_backend_total",
                                           "get_latency_seconds",
                                           "set_latency_seconds",
                                           "delete_latency_seconds",
                                           "backend_read_latency_seconds",
                                           "backend_list_latency_seconds",
                                           "inflight_leader_total",
                                           "inflight_follower_total",
                                           "inflight_backend_saved_total",
                                           "inflight_active",
                                           "inflight_wait_latency_seconds",
                                           "inflight_timeout_total",
                                           "inflight_aborted_total",
                                           "inflight_fill_aborted_by_mutation_total",
                                           "prefetch_triggered_total",
                                           "prefetch_hit_total",
                                           "prefetch_waste_total",
                                           "prefetch_dropped_total"};

class Metrics : public DispatcherFixture {
 protected:
  Metrics() : DispatcherFixture("/local") {}

  std::string read(std::string_view path) {
    const auto data = instance_->fs().read(Context(), *Path::parse(path), 0, 0);
    return data ? data->str() : std::string(kind_name(data.error().code));
  }
  std::string page() { return metrics_text(*services_, Caller()); }
  // Returns the metric families whose names start with "ragfs_cache_".
  std::set<std::string> exported() {
    std::set<std::string> names;
    const std::string text = page();
    const std::regex type("# TYPE (ragfs_cache_[a-z_]+) ");
    for (auto it = std::sregex_iterator(text.begin(), text.end(), type); it != std::sregex_iterator(); ++it) {
      names.insert((*it)[1]);
    }
    return names;
  }
  // Returns the value of `series`, or -1 if it is absent.
  double value(const std::string& series) {
    const std::string text = "\n" + page();
    const size_t at = text.find("\n" + series + " ");
    return at == std::string::npos ? -1 : std::stod(text.substr(at + series.size() + 2));
  }
};

TEST_F(Metrics, ExportsEveryRfcMetric) {
  const std::set<std::string> names = exported();
  for (const std::string_view name : kRfcSeries) {
    EXPECT_TRUE(names.contains("ragfs_cache_" + std::string(name))) << name;
  }
}

TEST_F(Metrics, CountersAndLatenciesAreLabeledByMount) {
  ASSERT_TRUE(instance_->mount({.path = "/other", .type = "memfs"}));
  ASSERT_TRUE(instance_->fs().write(Context(), *Path::parse("/local/f"), "abcd", 0, WriteFlag::create));
  Context uncached;
  uncached.bypass.cache = true;
  ASSERT_TRUE(instance_->fs().read(uncached, *Path::parse("/local/f"), 0, 0));
  for (int i = 0; i < 3; ++i) EXPECT_EQ(read("/local/f"), "abcd");
  EXPECT_EQ(read("/other/none"), "not_found");
  EXPECT_EQ(value("ragfs_cache_file_hit_total{provider=\"embedded\",mount=\"/local\"}"), 3);
  EXPECT_EQ(value("ragfs_cache_bytes_from_cache_total{provider=\"embedded\",mount=\"/local\"}"), 12);
  EXPECT_EQ(value("ragfs_cache_file_hit_total{provider=\"embedded\",mount=\"/other\"}"), 0);
  EXPECT_EQ(value("ragfs_cache_file_miss_total{provider=\"embedded\",mount=\"/other\"}"), 1);
  EXPECT_EQ(value("ragfs_cache_set_total{provider=\"embedded\"}"), 1);
  EXPECT_GT(value("ragfs_cache_invalidation_total{provider=\"embedded\"}"), 0);
  EXPECT_EQ(value("ragfs_cache_backend_read_latency_seconds_count{provider=\"embedded\",mount=\"/local\"}"), 1);
  EXPECT_EQ(value("ragfs_operations_total{mount=\"/local\",operation=\"read\"}"), 4);
  EXPECT_EQ(value("ragfs_operation_errors_total{mount=\"/other\",operation=\"read\"}"), 0);
  EXPECT_EQ(value("ragfs_operation_duration_seconds_count{mount=\"/local\",operation=\"write\"}"), 1);
  // The counts of a mount survive its removal.
  ASSERT_TRUE(instance_->unmount(*Path::parse("/local")));
  EXPECT_EQ(value("ragfs_cache_file_hit_total{provider=\"embedded\",mount=\"\"}"), 3);
}

// Prometheus requires non-decreasing buckets, of which the last equals the count.
TEST_F(Metrics, HistogramsAreCumulative) {
  ASSERT_TRUE(instance_->fs().write(Context(), *Path::parse("/local/f"), "abcd", 0, WriteFlag::create));
  const std::string text = page();
  const std::regex line(
      "ragfs_operation_duration_seconds_bucket\\{mount=\"/local\",operation=\"write\",le=\"([^\"]+)\"\\} "
      "([0-9.e+]+)");
  double last = 0;
  std::string bound;
  int buckets = 0;
  for (auto it = std::sregex_iterator(text.begin(), text.end(), line); it != std::sregex_iterator(); ++it, ++buckets) {
    EXPECT_GE(std::stod((*it)[2]), last);
    last = std::stod((*it)[2]);
    bound = (*it)[1];
  }
  EXPECT_GT(buckets, 10);
  EXPECT_EQ(bound, "+Inf");
  EXPECT_EQ(last, value("ragfs_operation_duration_seconds_count{mount=\"/local\",operation=\"write\"}"));
}

}  // namespace
}  // namespace ragfs::server

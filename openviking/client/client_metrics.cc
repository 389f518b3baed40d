// The figures of a client for Prometheus.
#include <fmt/format.h>

#include "openviking/client/client.h"
#include "openviking/client/module_log.h"
#include "ragfs/base/features.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/build_config.h"
#include "ragfs/runtime/metrics_page.h"

namespace ragfs::openviking {

MetricsPage Client::metrics_page() const {
  MetricsPage page;
  page.gauge("ragfs_build_info", "The version of the module.", 1, {{"version", RAGFS_VERSION}});
  std::vector<MountOperations> mounts;
  for (MountStats& stats : this->stats(std::nullopt).value_or(std::vector<MountStats>())) {
    mounts.push_back({std::move(stats.path), std::move(stats.plugin), std::move(stats.operations)});
  }
  page.gauge("ragfs_mounts", "Mounts.", static_cast<double>(mounts.size()));
  const LockReport locks = this->locks().report();
  page.gauge("ragfs_lock_active", "Path locks that are held.", static_cast<double>(locks.active));
  page.gauge("ragfs_lock_waiting", "Callers that wait for a path lock.", static_cast<double>(locks.waiting));
  page.counter("ragfs_lock_conflicts_total", "Path locks that were refused.",
               static_cast<double>(locks.conflicts_total));
  page.counter("ragfs_lock_stale_removed_total", "Path locks taken back from holders that had gone.",
               static_cast<double>(locks.stale_removed));
  add_cache_metrics(page, cache_report());
  add_operation_metrics(page, mounts);
  add_s3_metrics(page, [this] {
    const ForkSafeLock lock(mutex_);
    return backends_;
  }());
  return page;
}

Answer<void> Client::show_metrics() {
  const std::string& address = options_.config.python.metrics_listen;
  if (address.empty()) return {};
  if constexpr (feature::kServer.built) {
    auto opened = MetricsEndpoint::open(address, [this] { return metrics_page(); });
    if (opened) {
      metrics_ = std::move(*opened);
    } else if (opened.error().code == ErrorCode::config) {
      return raise("RuntimeError", fmt::format("RAGFS_CONFIG: python.metrics_listen: {}", opened.error().message));
    } else {
      warn("no metrics from this process: " + opened.error().message);
    }
    return {};
  }
  return raise("RuntimeError", feature::kServer.missing_message());
}

}  // namespace ragfs::openviking

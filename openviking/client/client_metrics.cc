#include "openviking/client/client_metrics.h"

#include <fmt/format.h>

#include <string>
#include <utility>
#include <vector>

#include "openviking/client/metrics_endpoint.h"
#include "openviking/client/module_log.h"
#include "ragfs/base/features.h"
#include "ragfs/build_config.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/metrics_page.h"

namespace ragfs::openviking {

MetricsPage collect_metrics(const Instance& instance) {
  MetricsPage page;
  page.gauge("ragfs_build_info", "Version of the module.", 1, {{"version", RAGFS_VERSION}});
  const std::vector<MountOperations> mounts = instance.operations();
  page.gauge("ragfs_mounts", "Number of mounts.", static_cast<double>(mounts.size()));
  const LockReport locks = instance.locks().leases().report();
  page.gauge("ragfs_lock_active", "Path-lock leases currently held.", static_cast<double>(locks.active));
  page.gauge("ragfs_lock_waiting", "Callers waiting for a path lock.", static_cast<double>(locks.waiting));
  page.counter("ragfs_lock_conflicts_total", "Path-lock requests that failed because of a conflict.",
               static_cast<double>(locks.conflicts_total));
  page.counter("ragfs_lock_stale_removed_total", "Expired path-lock tokens that were removed.",
               static_cast<double>(locks.stale_removed));
  add_health_metrics(page, instance.health().report());
  add_cache_metrics(page, instance.cache_report());
  add_operation_metrics(page, mounts);
  add_s3_metrics(page, instance.backends());
  return page;
}

ClientResult<std::shared_ptr<MetricsEndpoint>> serve_metrics(const Instance& instance) {
  const std::string& address = instance.config().python.metrics_listen;
  if (address.empty()) return nullptr;
  if constexpr (feature::kServer.built) {
    auto opened = MetricsEndpoint::open(address, [&instance] { return collect_metrics(instance); });
    if (opened) return std::shared_ptr<MetricsEndpoint>(std::move(*opened));
    if (opened.error().code == ErrorCode::config) {
      return fail_with("RuntimeError", fmt::format("RAGFS_CONFIG: python.metrics_listen: {}", opened.error().message));
    }
    warn("this process does not serve metrics: " + opened.error().message);
    return nullptr;
  }
  return fail_with("RuntimeError", feature::kServer.missing_message());
}

}  // namespace ragfs::openviking

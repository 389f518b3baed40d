#include "openviking/client/client_metrics.h"

#include <fmt/format.h>

#include <string>
#include <utility>

#include "openviking/client/metrics_endpoint.h"
#include "openviking/client/module_log.h"
#include "ragfs/base/features.h"
#include "ragfs/locks/borrowed_lock_status.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/metrics/metrics_page.h"

namespace ragfs::openviking {

MetricsPage collect_metrics(const Instance& instance) {
  MetricsPage page;
  add_instance_metrics(page, instance, instance.cache_report());
  add_health_metrics(page, instance.health().report());
  const LockReport locks = instance.locks().manager().report();
  const std::shared_ptr<BorrowedLockStatus>& borrowed = instance.locks().borrowed();
  const BorrowedLockFigures lent = borrowed == nullptr ? BorrowedLockFigures() : borrowed->figures();
  page.add("ragfs_lock_active", static_cast<double>(locks.active + lent.active));
  const LockWaitTotals waits = instance.locks().waits();
  page.add("ragfs_lock_waiting", static_cast<double>(waits.waiting + lent.waits.waiting));
  page.add("ragfs_lock_wait_seconds_total", static_cast<double>(waits.wait_ns + lent.waits.wait_ns) / 1e9);
  page.add("ragfs_lock_conflicts_total", static_cast<double>(locks.conflicts_total + lent.refused));
  page.add("ragfs_lock_stale_removed_total", static_cast<double>(locks.stale_removed + lent.stale_removed));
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

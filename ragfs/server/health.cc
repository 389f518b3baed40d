#include "ragfs/server/health.h"

#include <fmt/format.h>

namespace ragfs::server {
namespace {
constexpr int64_t kCheckTimeoutMs = 2'000;
constexpr int64_t kMillisecondNs = 1'000'000;

// A failed cache disk causes no errors, so only the metrics reveal it. Their labels name the disk and the reason.
bool is_disk_unavailable(const ProviderMetric& metric) {
  return metric.value > 0 &&
         (metric.name == "disk_fence_info" || metric.name == "disk_suspended" || metric.name == "disk_absent");
}
}  // namespace

void HealthMonitor::tick() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  {
    const MutexLock lock(mutex_);
    if (started_at_ns_ != 0) return;
    if (checked_at_ns_ != 0 && now_ns - checked_at_ns_ < kIntervalMs * kMillisecondNs) return;
    started_at_ns_ = now_ns;
  }
  if (pool_.submit([this] { check(); })) return;
  const MutexLock lock(mutex_);
  started_at_ns_ = 0;  // the queue is full; report() shows that the workers are busy
}

void HealthMonitor::check() {
  std::vector<HealthProblem> mount_problems;
  for (const MountStatus& mount : instance_.mounts()) {
    Context context;
    context.deadline = Deadline::in_ms(kCheckTimeoutMs);
    context.bypass_cache = true;
    const auto path = Path::parse(mount.path);
    const auto info = path ? instance_.fs().stat(context, *path) : std::unexpected(path.error());
    // mount_point_not_found means that the mount has just been removed.
    if (info || info.error().code == ErrorCode::mount_point_not_found) continue;
    mount_problems.push_back(
        {fmt::format("mount {} failed its health check (run `ragfs doctor`)", mount.path), info.error().text()});
  }
  std::string provider_error;
  if (instance_.cache_report().configured) {
    const auto healthy = instance_.check_provider(Deadline::in_ms(kCheckTimeoutMs));
    if (!healthy) provider_error = healthy.error().text();
  }
  const MutexLock lock(mutex_);
  mount_problems_ = std::move(mount_problems);
  provider_error_ = std::move(provider_error);
  checked_at_ns_ = Clock::system().monotonic_ns();
  started_at_ns_ = 0;
}

HealthReport HealthMonitor::report() {
  HealthReport report;
  const CacheReport cache = instance_.cache_report();
  const auto add = [&](std::string summary, std::string detail = "") {
    report.problems.push_back({std::move(summary), std::move(detail)});
  };
  if (cache.configured && cache.state != "closed") {  // a closed circuit breaker is the healthy state
    add(fmt::format("cache provider {}: calls are failing (circuit breaker {}); reading from the backends",
                    cache.provider, cache.state));
  }
  for (const ProviderMetric& metric : cache.provider_metrics) {
    if (!is_disk_unavailable(metric)) continue;
    add(fmt::format("cache provider {}: a disk is unavailable (run `ragfs doctor`)", cache.provider),
        metric.full_name());
  }
  if (cache.configured && !cache.on) add("the cache is turned off");
  if (pool_.busy() == pool_.threads() && pool_.queued() > 0) {
    add(fmt::format("all {} workers are busy, {} requests are queued", pool_.threads(), pool_.queued()));
  }
  const int64_t now_ns = Clock::system().monotonic_ns();
  const MutexLock lock(mutex_);
  report.failed_mounts = mount_problems_.size();
  report.age_ms = checked_at_ns_ == 0 ? -1 : (now_ns - checked_at_ns_) / kMillisecondNs;
  if (started_at_ns_ != 0 && now_ns - started_at_ns_ > kOverdueMs * kMillisecondNs) {
    add(fmt::format("the health check has been running for {} s", (now_ns - started_at_ns_) / (1000 * kMillisecondNs)));
  }
  if (!provider_error_.empty()) {
    add(fmt::format("cache provider {} failed its health check (run `ragfs doctor`)", cache.provider), provider_error_);
  }
  report.problems.insert(report.problems.end(), mount_problems_.begin(), mount_problems_.end());
  return report;
}

}  // namespace ragfs::server

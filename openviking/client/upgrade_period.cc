#include "openviking/client/upgrade_period.h"

#include <fmt/format.h>

#include "openviking/client/module_log.h"
#include "ragfs/coordination/epoch_store.h"

namespace ragfs::openviking {
namespace {

constexpr int64_t kTakeoverTimeoutMs = 10'000;

}  // namespace

std::optional<Deadline> join_upgrade_period(const Options& options, const OpenedMount& mount) {
  constexpr int64_t kPeriodNs = 15 * 60 * kNsPerSec;
  const MountConfig& config = mount.config;
  if (!options.may_have_replicas || !config.is_openviking_storage || config.exclusive == true) return std::nullopt;
  // These see upstream's writes at once anyway. So does a local directory, which has no epoch store.
  EpochStore* const store = mount.backend->services().epoch_store;
  if (!config.cache || options.config.cache.shared || store == nullptr) return std::nullopt;

  const Result<int64_t> joined = store->join_upgrade_period(kPeriodNs, Deadline::in_ms(kTakeoverTimeoutMs));
  if (!joined) {
    warn(
        fmt::format("{}: cannot read or record the start of the upgrade period, so it starts now: {}. If this "
                    "repeats, allow access to that object, or set python.exclusive: true after the upgrade",
                    config.path, joined.error().text()));
  }
  const int64_t remaining_ns = joined.value_or(kPeriodNs);
  if (remaining_ns == 0) return std::nullopt;
  warn(
      fmt::format("action=upgrade_period mount={} remaining_s={} reason=\"other replicas may still run OpenViking's "
                  "own module, so every cache hit is revalidated. If they will run for longer, set `shared: true`\"",
                  config.path, remaining_ns / kNsPerSec));
  return Deadline::in_ns(remaining_ns);
}

std::unique_ptr<PeriodicTask> complete_upgrade_period_later(const OpenedMount& mount) {
  const auto complete = [mounted = std::weak_ptr(mount.backend), path = mount.config.path] {
    const std::shared_ptr<Backend> backend = mounted.lock();
    if (backend == nullptr) return Deadline::never();
    EpochStore& store = *backend->services().epoch_store;
    if (const auto completed = store.complete_upgrade_period(Deadline::in_ms(kTakeoverTimeoutMs)); !completed) {
      warn(fmt::format("{}: cannot record the end of the upgrade period, so the next start may repeat it: {}", path,
                       completed.error().text()));
    }
    warn(
        fmt::format("action=upgrade_period_ended mount={} reason=\"if a replica still runs OpenViking's own module, "
                    "stop it now, or restart this one with `shared: true`\"",
                    path));
    return Deadline::never();
  };
  auto task = std::make_unique<PeriodicTask>("ragfs-upgrade", complete);
  (void)task->wake_at(*mount.upgrade_period_end);  // after a failure, the next start repeats the period
  return task;
}

}  // namespace ragfs::openviking

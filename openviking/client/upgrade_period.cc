#include "openviking/client/upgrade_period.h"

#include <fmt/format.h>

#include "openviking/client/module_log.h"
#include "ragfs/coordination/epoch_store.h"

namespace ragfs::openviking {

std::optional<Deadline> join_upgrade_period(const Options& options, const OpenedMount& mount) {
  constexpr int64_t kPeriodNs = 15 * 60 * kNsPerSec;
  constexpr int64_t kTimeoutMs = 10'000;
  const MountConfig& config = mount.config;
  if (!options.may_have_replicas || !config.is_openviking_storage || config.exclusive == true) return std::nullopt;
  // These see upstream's writes at once anyway. So does a local directory, which has no epoch store.
  EpochStore* const store = mount.backend->services().epoch_store;
  if (!config.cache || options.config.cache.shared || store == nullptr) return std::nullopt;

  const Result<Takeover> takeover = store->record_takeover(Deadline::in_ms(kTimeoutMs));
  if (!takeover) {
    warn(
        fmt::format("{}: cannot read or record the start of the upgrade period, so it starts now: {}. If this "
                    "repeats, allow access to that object, or set python.exclusive: true after the upgrade",
                    config.path, takeover.error().text()));
  }
  const auto [had_files, age_ns] = takeover.value_or(Takeover{.had_files = true});
  if (!had_files || age_ns >= kPeriodNs) return std::nullopt;
  warn(
      fmt::format("action=upgrade_period mount={} remaining_s={} reason=\"other replicas may still run OpenViking's "
                  "own module, so every cache hit is revalidated. If they will run for longer, set `shared: true`\"",
                  config.path, (kPeriodNs - age_ns) / kNsPerSec));
  return Deadline::in_ns(kPeriodNs - age_ns);
}

}  // namespace ragfs::openviking

#include "ragfs/runtime/health/health_monitor.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <utility>

#include "ragfs/base/slack.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/borrowed_lock_status.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/runtime/health/health_probe.h"
#include "ragfs/runtime/health/health_rules.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/setup/provider_descriptor.h"

namespace ragfs {
namespace {

constexpr int64_t kHealthTickMs = 500;
constexpr int64_t kProbeIntervalMs = 2'000;
constexpr int64_t kLongProbeIntervalMs = 10'000;  // where requests cost money, or an idle client would send none
constexpr int64_t kBackendProbeTimeoutMs = 5'000;
constexpr int64_t kProviderProbeTimeoutMs = 3'000;
constexpr int64_t kLockServerProbeTimeoutMs = 2'000;
constexpr int64_t kFullWindowMs = 30'000;  // a provider counts as full for this long after it has rejected a put
// A mount is degraded after this many failed writes in a row, until one succeeds or none has failed for this long.
constexpr uint64_t kMinFailedWrites = 3;
constexpr int64_t kFailedWritesWindowMs = 30'000;
constexpr size_t kMaxKnownStates = 4096;
// The names of the two targets that are not mounts.
constexpr std::string_view kProviderTarget = "provider";
constexpr std::string_view kLockServerTarget = "pathlock";

int64_t unix_time_ms() { return Clock::system().wall_ns() / 1'000'000; }

uint64_t counter_of(const CacheReport& cache, std::string_view name) {
  const auto found =
      std::ranges::find(cache.counters, name, [](const auto& counter) -> auto& { return counter.first; });
  return found == cache.counters.end() ? 0 : found->second;
}

// Returns the number of calls on a mount whose error may come from an outage.
uint64_t failed_calls(const Instance& instance, const std::string& path) {
  const Result<Mount> mount = instance.table().mount_of(PathView::from_normal(path));
  if (!mount || mount->counted == nullptr) return 0;
  const OperationStats& stats = mount->counted->stats();
  uint64_t total = 0;
  for (const ErrorCode code :
       {ErrorCode::io, ErrorCode::network, ErrorCode::timeout, ErrorCode::would_block, ErrorCode::unavailable,
        ErrorCode::permission_denied, ErrorCode::config, ErrorCode::plugin, ErrorCode::internal}) {
    total += stats.errors(code);
  }
  return total;
}

// Returns an empty function unless a server or a database holds the path locks.
HealthCheck lock_server_check(const Instance& instance) {
  if (instance.lock_server() != nullptr) return redis_check(instance.lock_server());
  const std::shared_ptr<BorrowedLockStatus>& borrowed = instance.locks().borrowed();
  if (borrowed == nullptr || !borrowed->has_server()) return {};
  return [borrowed](Deadline deadline) { return borrowed->check(deadline); };
}

OutageStatus outage_of(const std::weak_ptr<Backend>& mounted) {
  const std::shared_ptr<Backend> backend = mounted.lock();
  if (backend == nullptr || !backend->services().outage_status) return {};
  return backend->services().outage_status();
}

// Comes from the clients' own requests, so that it needs no probe. Returns 0 if the backend does not know it.
int64_t round_trip_ns_of(const std::weak_ptr<Backend>& mounted) {
  const std::shared_ptr<Backend> backend = mounted.lock();
  if (backend == nullptr) return 0;
  for (const BackendMetric& metric : backend->metrics()) {
    if (metric.name == "ragfs_s3_round_trip_seconds") return static_cast<int64_t>(metric.value * 1e9);
  }
  return 0;
}

// A probe writes nothing, so only the clients' calls reveal storage that is full or rejects writes. Returns an error if
// they do, and the last of them failed after the monotonic time `since_ns`.
std::optional<Error> write_failure(const Instance& instance, const std::string& path, int64_t since_ns) {
  const Result<Mount> mount = instance.table().mount_of(PathView::from_normal(path));
  if (!mount || mount->counted == nullptr) return std::nullopt;
  const StatsFileSystem::FailedWrites& failed = mount->counted->failed_writes();
  const uint64_t count = failed.count;
  since_ns = std::max(since_ns, Clock::system().monotonic_ns() - kFailedWritesWindowMs * kNsPerMs);
  if (count < kMinFailedWrites || failed.last_ns <= since_ns) return std::nullopt;
  return Error{ErrorCode::read_only,
               fmt::format("{} in a row; the last error was: {}", count, kind_label(failed.last_code))};
}

}  // namespace

// Writes the lines of the monitor's thread.
class HealthMonitor::StateLog {
 public:
  explicit StateLog(const Instance& instance) : instance_(instance) {
    const CacheReport cache = instance.cache_report();  // other clients of the process may have used the cache
    breaker_openings_ = counter_of(cache, "breaker_opened");
  }

  // `changes` are the components whose state differs from the previous call.
  void write(const std::vector<ComponentHealth>& changes, const HealthReport& report, const CacheReport& cache) {
    for (const ComponentHealth& component : changes) {
      // A cache that is off from the start has been reported by a warning, and stays off.
      const bool is_off = component.kind == ComponentKind::provider && component.name != kLockServerTarget &&
                          cache.availability == "off";
      if (component.kind != ComponentKind::disk && !is_off) write_change(component);
    }
    const auto provider = std::ranges::find(report.components, ComponentKind::provider, &ComponentHealth::kind);
    if (cache.configured && provider != report.components.end()) write_brief_changes(*provider, cache);
    write_long_outage(report);
    for (const ComponentHealth& component : report.components) write_slowness(component);
  }

 private:
  // The breaker can open and close between two ticks. Its counter reveals that.
  void write_brief_changes(const ComponentHealth& provider, const CacheReport& cache) {
    const bool was_down = std::exchange(is_down_, provider.state == HealthState::down);
    const uint64_t openings = counter_of(cache, "breaker_opened");
    if (std::exchange(breaker_openings_, openings) < openings && !was_down && !is_down_ && !cache.provider_trouble) {
      CacheReport while_open = cache;
      while_open.state = "open";
      write_change(provider_health(instance_.config().cache, while_open, std::nullopt));
      write_change(provider);
    }
  }

  // OpenViking neither retries nor acknowledges a job whose failure it cannot record, and it skips a file that it
  // cannot read. A refusal, as of expired credentials, fails calls at once, so this reports every recovery from
  // the state `down` as well. A policy that denies every request has the same effect. The health check cannot tell it
  // from a policy that denies only the mount's root, so the end of any denial of the root is reported too.
  void write_long_outage(const HealthReport& report) {
    const std::vector<MountStatus> mounts = instance_.mounts();
    const auto storage = std::ranges::find_if(mounts, &MountStatus::is_openviking_storage);
    if (storage == mounts.end()) return;
    const auto write_advice = [&](std::string_view event) {
      instance_.log()->write(
          LogLevel::error,
          fmt::format(
              "action=long_outage mount={} reason=\"{}, so OpenViking's jobs may have failed or skipped files\" "
              "hint=\"when the storage is back, restart OpenViking, and then reindex the paths that were "
              "written around the outage (POST /api/v1/content/reindex)\"",
              storage->path, event));
    };

    const bool is_long = outage_of(storage->backend).was_long;
    const bool was_long = std::exchange(is_in_long_outage_, is_long);
    if (is_long && !was_long) {
      write_advice(fmt::format("the storage has failed for {} s", OutageStatus::kLongMs / 1'000));
    }

    const auto health = std::ranges::find_if(report.components, [&](const ComponentHealth& component) {
      return component.kind == ComponentKind::mount && component.name == storage->path;
    });
    if (health == report.components.end()) return;
    const bool was_down = std::exchange(is_storage_down_, health->state == HealthState::down);
    const bool was_denied = std::exchange(is_storage_denied_, health->degradation == Degradation::denied_root);
    if (is_storage_down_) return;
    if (was_down) return write_advice("the storage was down and has recovered");
    if (was_denied && !is_storage_denied_) write_advice("the storage has denied access for a while");
  }

  // The end has a lower threshold than the beginning, so that storage near the threshold does not fill the log.
  void write_slowness(const ComponentHealth& mount) {
    if (mount.round_trip_ns == 0) return;
    if (mount.round_trip_ns >= kSlowRoundTripNs && slow_mounts_.insert(mount.name).second) {
      instance_.log()->write(LogLevel::warn,
                             fmt::format(R"(action=slow_storage mount={} reason="{}" hint="{}")", mount.name,
                                         describe_slowness(mount.round_trip_ns), kSlowStorageHint));
    } else if (mount.round_trip_ns < kSlowRoundTripNs / 2 && slow_mounts_.erase(mount.name) > 0) {
      instance_.log()->write(LogLevel::warn, fmt::format("action=slow_storage_ended mount={} round_trip_ms={}",
                                                         mount.name, mount.round_trip_ns / kNsPerMs));
    }
  }

  // A recovery is a warning too, so that it appears in every log that shows the degraded state.
  void write_change(const ComponentHealth& component) {
    std::string line = fmt::format("action=state_change kind={} name={} state={}", name_of(component.kind),
                                   component.name, name_of(component.state));
    if (component.state != HealthState::ok) {
      line += fmt::format(" reason={} hint={}", dump(Json(component.cause())), dump(Json(component.hint)));
    }
    const bool is_error = component.state == HealthState::down || component.degradation == Degradation::second_writer;
    instance_.log()->write(is_error ? LogLevel::error : LogLevel::warn, line);
  }

  const Instance& instance_;
  bool is_down_ = false;
  bool is_storage_down_ = false;
  bool is_storage_denied_ = false;
  bool is_in_long_outage_ = false;
  uint64_t breaker_openings_ = 0;
  std::set<std::string> slow_mounts_;  // paths
};

// A component that is probed.
struct HealthMonitor::Target {
  Target(std::string_view target_name, HealthCheck check, int64_t timeout_ms)
      : name(target_name), probe(std::move(check), timeout_ms) {}

  // Returns the time from the last probe, whose error is `failure`, to the next; nullopt if none is needed.
  // `is_suspect`: calls have failed since the last probe.
  std::optional<int64_t> interval_ms(Polling polling, bool is_suspect, const std::optional<Error>& failure) const {
    // Without delay, so that an outage is not first logged as one of its effects, such as a bypassed cache.
    if (name == kProviderTarget && is_suspect && !failure) return 0;
    const bool is_denied = failure && failure->code == ErrorCode::permission_denied;  // unlikely to end soon
    if (is_suspect || (failure && !is_denied) || probing == Probing::always) return kProbeIntervalMs;
    if (polling == Polling::periodic) return probing == Probing::sparse ? kLongProbeIntervalMs : kProbeIntervalMs;
    // The failed calls to the lock server are not counted, so they cannot start a probe.
    if (is_denied || name == kLockServerTarget) return kLongProbeIntervalMs;
    return std::nullopt;
  }

  // Returns an error if Redis has recently rejected a put for lack of memory. A probe cannot show that: a full server
  // answers PING, and may even accept a small value. Requires the monitor's mutex.
  std::optional<Error> recent_rejection(const CacheReport& cache) {
    if (provider_descriptor(cache.provider).full_hint.empty()) return std::nullopt;
    const int64_t now_ms = Clock::system().monotonic_ns() / 1'000'000;
    for (const auto& [kind, count] : cache.provider_errors) {
      if (kind != kind_name(ErrorCode::full) || count <= rejections_seen) continue;
      rejections_seen = count;
      full_until_ms = now_ms + kFullWindowMs;
    }
    if (now_ms >= full_until_ms) return std::nullopt;
    return Error{ErrorCode::full,
                 fmt::format("Redis had no memory for an entry (OOM) in the last {} s", kFullWindowMs / 1'000)};
  }

  const std::string name;          // a mount path, kProviderTarget or kLockServerTarget
  uint64_t mount_id = 0;           // MountStatus::id; 0 = not a mount
  std::weak_ptr<Backend> backend;  // of a mount
  Probing probing = Probing::regular;
  HealthProbe probe;
  uint64_t failures_seen = 0;  // failed calls at the start of the last probe; used only by the monitor's thread
  uint64_t rejections_seen = 0;
  int64_t full_until_ms = 0;  // monotonic time
  int64_t outage_ns = 0;  // monotonic time at which `probe` was last seen failing; used only by the monitor's thread
  std::optional<Error> failing_writes;  // since then; requires the monitor's mutex
};

HealthMonitor::HealthMonitor(const Instance& instance)
    : instance_(instance),
      created_ms_(unix_time_ms()),
      task_("ragfs-health", [this] { return tick(); }),
      fork_guard_([this] { abandon(&state_log_); }) {}

HealthMonitor::~HealthMonitor() { stop(); }

void HealthMonitor::start(Polling polling) {
  if (task_.has_thread()) return;
  polling_ = polling;
  (void)task_.wake();  // files can be served without the monitor
}

void HealthMonitor::stop() {
  if (!stopped_.exchange(true)) {
    const bool was_started = task_.has_thread();
    task_.stop();
    if (was_started) tick();  // a short-lived process would lose the changes since the previous tick
  }
  Targets targets;  // destroyed without the lock, because a probe waits for its check
  const ForkSafeLock lock(mutex_);
  targets.swap(targets_);
}

HealthMonitor::Targets HealthMonitor::update_targets() {
  Targets previous;
  {
    const ForkSafeLock lock(mutex_);
    previous = targets_;
  }
  // Targets are created and destroyed without the lock, because each has a ForkGuard.
  Targets current;
  const auto keep = [&](std::string_view name, uint64_t mount_id) {
    const auto found = std::ranges::find_if(
        previous, [&](const auto& target) { return target->name == name && target->mount_id == mount_id; });
    if (found != previous.end()) current.push_back(*found);
    return found != previous.end();
  };
  for (const MountStatus& mount : instance_.mounts()) {
    if (mount.storage.probing == Probing::never || keep(mount.path, mount.id)) continue;
    current.push_back(std::make_shared<Target>(mount.path, backend_check(mount.backend), kBackendProbeTimeoutMs));
    current.back()->mount_id = mount.id;
    current.back()->backend = mount.backend;
    current.back()->probing = mount.storage.probing;
  }
  if (instance_.is_caching() && !keep(kProviderTarget, 0)) {
    current.push_back(std::make_shared<Target>(kProviderTarget, instance_.cache()->health_check(),
                                               with_slack(kProviderProbeTimeoutMs)));
  }
  if (HealthCheck check = lock_server_check(instance_); check && !keep(kLockServerTarget, 0)) {
    current.push_back(
        std::make_shared<Target>(kLockServerTarget, std::move(check), with_slack(kLockServerProbeTimeoutMs)));
  }
  const ForkSafeLock lock(mutex_);
  if (targets_ == previous) targets_ = current;  // otherwise another thread has just updated them
  return targets_;
}

HealthReport HealthMonitor::report() const { return report(instance_.cache_report()); }

HealthReport HealthMonitor::report(const CacheReport& cache) const {
  const std::vector<MountStatus> mounts = instance_.mounts();
  const bool has_provider = cache.configured && instance_.is_caching();
  std::vector<ComponentHealth> backups;
  for (const auto& mirror : instance_.mirrors()) backups.push_back(backup_health(mirror->status()));

  std::set<std::string> contested;  // mount paths
  if (instance_.config().pathlock.refuses_second_writer && instance_.cache() != nullptr) {
    for (const MountStatus& mount : mounts) {
      if (instance_.cache()->has_foreign_user(mount.path)) contested.insert(mount.path);
    }
  }

  std::map<std::string, int64_t> round_trips_ns;  // by mount path
  for (const MountStatus& mount : mounts) round_trips_ns[mount.path] = round_trip_ns_of(mount.backend);

  HealthReport report;
  const ForkSafeLock lock(mutex_);
  const CacheConfig& config = instance_.config().cache;
  const ComponentHealth provider =
      has_provider ? provider_health(config, cache, failure_of(kProviderTarget, 0, cache)) : ComponentHealth();
  // In strict mode, reads do not fall back to the backend, so a failed provider also affects the mounts.
  const bool is_blocked = provider.state == HealthState::down && config.failure_mode == "strict" && cache.on;
  for (const MountStatus& mount : mounts) {
    const MountTroubles troubles{.is_blocked = is_blocked,
                                 .may_have_second_writer = contested.contains(mount.path),
                                 .round_trip_ns = round_trips_ns[mount.path]};
    report.components.push_back(mount_health(mount, cache, failure_of(mount.path, mount.id, cache), troubles));
  }
  report.components.insert(report.components.end(), backups.begin(), backups.end());
  if (has_provider) report.components.push_back(provider);
  if (const auto& borrowed = instance_.locks().borrowed(); borrowed != nullptr && borrowed->has_server()) {
    report.components.push_back(lock_server_health(failure_of(kLockServerTarget, 0, cache), borrowed->provider()));
  } else if (instance_.lock_server() != nullptr) {
    report.components.push_back(lock_server_health(failure_of(kLockServerTarget, 0, cache)));
  }
  if (has_provider) {
    for (const ProviderDisk& disk : cache.disks) report.components.push_back(disk_health(disk, cache.provider));
  }
  add_times(report);
  return report;
}

std::optional<Error> HealthMonitor::failure_of(std::string_view name, uint64_t mount_id,
                                               const CacheReport& cache) const {
  for (const auto& target : targets_) {
    if (target->name != name || target->mount_id != mount_id) continue;
    // A component may pass its probe and still reject writes.
    const std::optional<Error> rejection =
        name == kProviderTarget ? target->recent_rejection(cache) : target->failing_writes;
    const std::optional<Error> failure = target->probe.latest().error;
    return failure ? failure : rejection;
  }
  return std::nullopt;
}

void HealthMonitor::add_times(HealthReport& report) const {
  for (ComponentHealth& component : report.components) {
    const auto found = known_.find(component.subject());
    const KnownState known = found == known_.end() ? KnownState{.since_ms = created_ms_} : found->second;
    component.since_ms = known.state == component.state ? known.since_ms : unix_time_ms();
  }
  int64_t finished_ns = 0;
  for (const auto& target : targets_) finished_ns = std::max(finished_ns, target->probe.latest().finished_ns);
  if (finished_ns != 0) report.age_ms = (Clock::system().monotonic_ns() - finished_ns) / 1'000'000;
}

HealthReport HealthMonitor::check_now(Deadline deadline) {
  const Targets targets = update_targets();
  for (const auto& target : targets) target->probe.start();
  for (const auto& target : targets) target->probe.wait(deadline);
  return report();
}

Deadline HealthMonitor::tick() {
  try {
    const bool is_first = state_log_ == nullptr;
    if (is_first) state_log_ = std::make_unique<StateLog>(instance_);
    if (!stopped_) {
      if (is_first) return Deadline::in_ms(kHealthTickMs);  // the states at the start may not have settled
      start_due_probes(polling_);
    }
    const CacheReport cache = instance_.cache_report();
    const HealthReport current = report(cache);
    state_log_->write(record_changes(current), current, cache);
  } catch (const std::exception&) {
    // Out of memory. The next tick tries again.
  }
  return Deadline::in_ms(kHealthTickMs);
}

void HealthMonitor::start_due_probes(Polling polling) {
  const CacheReport cache = instance_.cache_report();
  const bool is_cache_failing = cache.state == "open" || cache.provider_trouble;
  Targets started;
  for (const auto& target : update_targets()) {
    const bool is_provider = target->name == kProviderTarget;
    uint64_t failures = 0;
    if (is_provider) failures = counter_of(cache, "error");
    if (target->mount_id != 0) failures = failed_calls(instance_, target->name);
    const HealthProbe::Outcome latest = target->probe.latest();
    // The count lacks the calls that wait for the end of an outage, and those that fail while they take a path lock.
    const bool has_unconfirmed_outage = outage_of(target->backend).is_ongoing && !latest.error;
    const bool is_failing = is_provider ? is_cache_failing : has_unconfirmed_outage;
    const bool is_suspect = failures != target->failures_seen || is_failing;
    if (target->mount_id != 0) {
      if (latest.error) target->outage_ns = Clock::system().monotonic_ns();
      std::optional<Error> failing_writes = write_failure(instance_, target->name, target->outage_ns);
      const ForkSafeLock lock(mutex_);
      target->failing_writes = std::move(failing_writes);
    }
    const std::optional<int64_t> interval_ms = target->interval_ms(polling, is_suspect, latest.error);
    const int64_t age_ms = (Clock::system().monotonic_ns() - latest.finished_ns) / 1'000'000;
    if (!interval_ms || (latest.finished_ns != 0 && age_ms < *interval_ms)) continue;
    target->failures_seen = failures;
    target->probe.start();
    started.push_back(target);
  }
  // Most probes finish at once. Waiting for them lets this tick log a change together with its cause.
  const Deadline deadline = Deadline::in_ms(kHealthTickMs / 5);
  for (const auto& target : started) target->probe.wait(deadline);
}

std::vector<ComponentHealth> HealthMonitor::record_changes(const HealthReport& report) {
  std::vector<ComponentHealth> changes;
  std::set<std::string> present;
  const ForkSafeLock lock(mutex_);
  for (const ComponentHealth& component : report.components) {
    KnownState& known = known_[*present.insert(component.subject()).first];
    // CacheManager logs each change of the coordination mode when it happens. Revalidation therefore keeps the previous
    // reason, so that it is logged here only between an outage and its recovery.
    std::string reason = component.degradation == Degradation::revalidating ? known.reason : component.reason;
    if (component.is_slow()) reason.clear();  // it has its own log line
    const bool has_changed = known.state != component.state || known.reason != reason;
    if (has_changed && !(known.reason.empty() && reason.empty())) changes.push_back(component);
    known = {component.state, std::move(reason), component.since_ms};
  }
  // A failed mount is remembered after its unmount, so that mounting it again is logged as its recovery.
  const bool is_full = known_.size() > kMaxKnownStates;
  std::erase_if(known_, [&](const auto& entry) {
    return !present.contains(entry.first) && (is_full || entry.second.state == HealthState::ok);
  });
  return changes;
}

}  // namespace ragfs

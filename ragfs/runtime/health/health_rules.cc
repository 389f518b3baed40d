#include "ragfs/runtime/health/health_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "ragfs/runtime/setup/provider_descriptor.h"

namespace ragfs {
namespace {

// Returns a function that completes `component` with a state other than `ok`.
auto state_setter(ComponentHealth& component) {
  return [&component](HealthState state, std::string reason, std::string detail, std::string hint) {
    component.state = state;
    component.reason = std::move(reason);
    component.detail = std::move(detail);
    component.hint = std::move(hint);
    return component;
  };
}

std::string open_breaker_detail(const CacheReport& cache) {
  std::string text = "the circuit breaker opened; failed calls since the start:";
  for (const auto& [kind, count] : cache.provider_errors) text += fmt::format(" {}={}", kind, count);
  if (cache.provider_trouble) text += "; " + cache.provider_trouble->detail;
  return text;
}

}  // namespace

std::string describe_slowness(int64_t round_trip_ns) {
  return fmt::format("the storage is slow; a small request takes {} ms", round_trip_ns / kNsPerMs);
}

ComponentHealth mount_health(const MountStatus& mount, const CacheReport& cache, const std::optional<Error>& failure,
                             MountTroubles troubles) {
  using enum HealthState;
  ComponentHealth health{.kind = ComponentKind::mount, .name = mount.path, .type = mount.type};
  const auto as = state_setter(health);
  health.round_trip_ns = troubles.round_trip_ns;
  const auto cached = std::ranges::find(cache.mounts, mount.path, &CacheMountReport::path);
  const bool is_cached = cached != cache.mounts.end() && cached->coordination;
  if (is_cached) health.coordination = mode_name(cached->coordination->mode);
  // Neither a large tree nor the time of checks is a fault, so the state stays `ok`.
  if (is_cached) health.hint = cached->scan_warning.empty() ? cached->check_advice : cached->scan_warning;
  const bool is_blocked = troubles.is_blocked && mount.cached;
  if (failure && failure->code == ErrorCode::read_only && !is_blocked) {
    health.degradation = Degradation::failing_writes;
    return as(degraded, "writes are failing", failure->message,
              "check the storage's free space and permissions, and look for a stopped process that holds a lock");
  }
  // The store has accepted the credentials. Their policy may still allow the paths that the clients use.
  const bool is_restricted = failure && mount.storage.may_deny_root && failure->sys_errno == EACCES;
  if (failure && !is_restricted) {
    return as(down, "the backend fails its health check", failure->text(), mount.storage.hint(failure->code));
  }
  if (is_blocked) {
    return as(down, "the cache provider is down, and failure_mode is strict", "", "restore the cache provider");
  }
  if (troubles.may_have_second_writer) {
    health.degradation = Degradation::second_writer;
    return as(degraded, "another host or container uses this storage, and updates can be lost",
              "pathlock.provider \"memory\" allows only one writer",
              "stop the other server, or give all of them the pathlock.provider \"filesystem\"");
  }
  if (is_restricted) {
    health.degradation = Degradation::denied_root;
    return as(degraded, "the credentials may not list the mount's root", failure->text(),
              "allow s3:GetObject and s3:ListBucket on the mount's prefix");
  }
  if (is_cached && cached->is_degraded && cache.on) {
    health.degradation = Degradation::revalidating;
    return as(degraded, "every cache hit is revalidated", cached->coordination->reason,
              "reads are correct but slower; the log gives the cause, and full caching resumes when it is removed");
  }
  if (troubles.round_trip_ns >= kSlowRoundTripNs) {
    return as(ok, describe_slowness(troubles.round_trip_ns), "", std::string(kSlowStorageHint));
  }
  return health;
}

ComponentHealth provider_health(const CacheConfig& config, const CacheReport& cache,
                                const std::optional<Error>& failure) {
  using enum HealthState;
  // A provider that could not be created is replaced by `disabled` (ProcessCache::start_provider()).
  const bool has_started = provider_settings(cache.provider).stores_entries;
  const std::string& name = has_started ? cache.provider : config.provider;
  const ProviderDescriptor& provider = provider_descriptor(name);
  ComponentHealth health{.kind = ComponentKind::provider, .name = name, .type = name};
  const auto as = state_setter(health);
  if (!has_started) {
    return as(down, "the provider could not be started; reading from the backends", "",
              "run `ragfs doctor` to see the cause, correct it, and restart");
  }
  const bool is_full = failure && failure->code == ErrorCode::full;
  const bool is_strict = config.failure_mode == "strict";
  const std::optional<ProviderTrouble>& trouble = cache.provider_trouble;
  // The probe fails if any node does. In strict mode, so do the mutations.
  const bool is_partial = (failure && failure->effect == Effect::partial) || (trouble && trouble->is_partial);
  const bool has_working_nodes = is_partial && !is_strict;
  const std::string cause = failure ? Error{failure->code, failure->message}.text() : "";  // without the effect
  // Both causes share one reason, so that an outage is logged once.
  if ((failure && !is_full && !has_working_nodes) || cache.state == "open" || cache.state == "probing") {
    return as(down, is_strict ? "the provider is failing" : "the provider is failing; reading from the backends",
              failure && !is_full ? cause : open_breaker_detail(cache), std::string(provider.failure_hint));
  }
  if (!cache.on) return as(degraded, "the cache is turned off", "", "run `ragfs cache on`");
  if (is_full) {
    return as(degraded, "the provider is full and rejects new entries", failure->message,
              std::string(provider.full_hint.empty() ? provider.failure_hint : provider.full_hint));
  }
  if (trouble || failure) {
    return as(degraded, "some calls to the provider fail or are slow",
              fmt::format("{}{}{}", trouble ? trouble->detail : "", trouble && failure ? "; " : "", cause),
              "the affected reads use the backends; restore or remove the failed node, or reduce the provider's load");
  }
  return health;
}

ComponentHealth lock_server_health(const std::optional<Error>& failure, const std::string& provider) {
  constexpr std::string_view kDatabaseHint =
      "check that OpenViking can open the database of storage.agfs.pathlock, and that no other session blocks it";
  const bool is_redis = provider == "cache";
  ComponentHealth health{.kind = ComponentKind::provider, .name = "pathlock", .type = is_redis ? "redis" : provider};
  if (!failure) return health;
  return state_setter(health)(HealthState::down, "the server of the path locks is failing, so mutations fail",
                              failure->text(), std::string(is_redis ? kRedisFailureHint : kDatabaseHint));
}

ComponentHealth disk_health(const ProviderDisk& disk, std::string_view provider) {
  using enum ProviderDisk::State;
  ComponentHealth health{.kind = ComponentKind::disk, .name = disk.directory, .type = "disk"};
  if (disk.state == serving && disk.reason.empty()) return health;
  if (disk.state == serving) {
    health.degradation = Degradation::failing_writes;
    return state_setter(health)(HealthState::down, "the disk has no room", disk.reason,
                                "free space on its file system, or lower min_free_bytes");
  }
  const std::string_view in_use_hint = provider_descriptor(provider).disk_in_use_hint;
  if (disk.is_used_elsewhere && !in_use_hint.empty()) {
    return state_setter(health)(HealthState::down, "the disk is absent", disk.reason, std::string(in_use_hint));
  }
  if (disk.is_used_elsewhere) {
    return state_setter(health)(HealthState::degraded, "another process uses the disk", "",
                                "this process caches in memory, and takes the disk over when it is released");
  }
  const bool is_drained = disk.state == draining || disk.state == drained;
  const char* hint = "mount or replace the disk, then run `ragfs disk attach`";
  if (is_drained) hint = "run `ragfs disk attach` to use it again";
  if (disk.state == suspended) hint = "check the device; the disk is used again when it responds";
  return state_setter(health)(is_drained ? HealthState::degraded : HealthState::down,
                              fmt::format("the disk is {}", disk.state_name()), disk.reason, hint);
}

ComponentHealth backup_health(const BackupStatus& backup) {
  constexpr double kMaxLagSeconds = 300;  // as in the alert RagfsBackupLagging
  ComponentHealth health{.kind = ComponentKind::backup,
                         .name = backup.mount + ":" + backup.name,
                         .type = backup.type,
                         .pending = backup.pending,
                         .lag_seconds = backup.lag_seconds,
                         .errors = backup.errors};
  const auto as = state_setter(health);
  if (backup.is_refused) {
    return as(HealthState::down, "the backup refuses this primary", backup.error,
              "nothing is copied; `ragfs doctor` shows the cause and the remedy");
  }
  if (!backup.error.empty()) {
    return as(HealthState::down, "changes cannot be copied to the backup", backup.error,
              "remove the cause; copying then resumes by itself");
  }
  if (backup.held_files > 0) {
    return as(HealthState::degraded, "the backup waits for an operator", describe_hold(backup.held_files),
              "`ragfs backup verify` lists the lost files as surplus; new writes are still copied");
  }
  if (!backup.database_refusal.empty()) {
    return as(HealthState::degraded, "the backup waits for an operator", backup.database_refusal,
              "`ragfs backup verify` lists all such databases; the files are still copied");
  }
  if (backup.lag_seconds <= kMaxLagSeconds) return health;
  return as(HealthState::degraded, "the backup is more than 5 minutes behind", "",
            "wait for a new backup to fill; otherwise check the latency of its storage");
}

}  // namespace ragfs

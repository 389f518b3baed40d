// The rules that derive the state of a component, and a hint for the operator, from its probe and its status.
//
// docs/operations/monitoring.md has an entry for each result. None of the functions sets ComponentHealth::since_ms.
// Thread-safety: pure functions.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "ragfs/config.h"
#include "ragfs/error.h"
#include "ragfs/mirror/backup_status.h"
#include "ragfs/provider.h"
#include "ragfs/runtime/caching/cache_report.h"
#include "ragfs/runtime/health/health_report.h"
#include "ragfs/runtime/mount_manager.h"

namespace ragfs {

inline constexpr std::string_view kSlowStorageHint =
    "each write and each cache miss waits for several requests; check the storage's load and the network, or run "
    "closer to the storage";
std::string describe_slowness(int64_t round_trip_ns);

// In these functions, `failure` is the error of the component's latest probe.

struct MountTroubles {
  bool is_blocked = false;              // the provider is down in strict mode, so the reads of a cached mount fail
  bool may_have_second_writer = false;  // although the path locks allow only one
  int64_t round_trip_ns = 0;            // see ComponentHealth
};
ComponentHealth mount_health(const MountStatus& mount, const CacheReport& cache, const std::optional<Error>& failure,
                             MountTroubles troubles);
// `cache` must be configured.
ComponentHealth provider_health(const CacheConfig& config, const CacheReport& cache,
                                const std::optional<Error>& failure);
// The Redis server or the database that holds the path locks. `provider` is the setting pathlock.provider.
ComponentHealth lock_server_health(const std::optional<Error>& failure, const std::string& provider = "cache");
ComponentHealth disk_health(const ProviderDisk& disk, std::string_view provider);
ComponentHealth backup_health(const BackupStatus& backup);

}  // namespace ragfs

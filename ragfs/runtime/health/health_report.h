// HealthReport: the state of each mount, backup, cache provider and cache disk (docs/operations/monitoring.md).
//
// Thread-safety: value types and pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/json/json.h"

namespace ragfs {

class MetricsPage;
struct CacheReport;

enum class ComponentKind : uint8_t { mount, provider, disk, backup };
enum class HealthState : uint8_t { ok, degraded, down };

// These return the name of the enumerator.
std::string_view name_of(ComponentKind kind);
std::string_view name_of(HealthState state);

// The causes of the state `degraded` that callers tell apart.
enum class Degradation : uint8_t { other, denied_root, failing_writes, revalidating, second_writer };

// Storage that takes this long for a small request is reported as slow. A write needs several requests in a row, so it
// then takes about a second. A store in the same region needs a tenth of this.
inline constexpr int64_t kSlowRoundTripNs = 250'000'000;

struct ComponentHealth {
  ComponentKind kind = ComponentKind::mount;
  std::string name;  // the mount path, the provider's name, the disk's directory, or MOUNT:NAME of a backup
  std::string type;  // of the backend or provider; "disk"
  HealthState state = HealthState::ok;
  // In the state `ok`, `hint` may be set, and `reason` if is_slow(). Only `detail` may name a host path or a server
  // address.
  std::string reason;
  std::string detail;        // the underlying error, if there is one
  std::string hint;          // what the operator should do
  int64_t since_ms = 0;      // Unix time at which the state began
  std::string coordination;  // the mode of a cached mount: host, redis or revalidate; otherwise ""
  Degradation degradation = Degradation::other;
  int64_t round_trip_ns = 0;  // of a mount: the recent time of a small request; 0 = unknown
  // Of a backup; see BackupStatus.
  uint64_t pending = 0;
  double lag_seconds = 0;
  uint64_t errors = 0;

  // Returns "mount /local", "backup /local:b", "cache provider redis" or "cache disk /ssd".
  std::string subject() const;
  // Returns the reason, followed by the detail.
  std::string cause() const;
  // False in the state `ok`, and for a disk that is drained or that another process uses.
  bool is_problem() const;
  // True for a mount that works, but whose storage is slow. That is no failure, because the storage may be far away.
  bool is_slow() const { return state == HealthState::ok && !reason.empty(); }
};

struct HealthReport {
  std::vector<ComponentHealth> components;
  int64_t age_ms = -1;  // since the most recent probe finished; -1 = none has

  // Returns one line for each component that is a problem.
  std::vector<std::string> problems() const;
  bool is_healthy() const;
  // False if no mount can be served. serverinfofs does not count, because it holds no data and never fails.
  bool can_serve() const;
  // Returns CacheReport::availability, or "down" in place of "active" if the cache's provider is down.
  std::string availability_of(const CacheReport& cache) const;
};

// Returns the member `components` of /health. Each `reason` in it includes the detail.
Json components_json(const HealthReport& report);
// Reads the result of components_json(), except for the times. Skips malformed elements.
HealthReport parse_components(const Json& components);

// Adds the gauges ragfs_mount_up and ragfs_cache_provider_up.
void add_health_metrics(MetricsPage& page, const HealthReport& report);

}  // namespace ragfs

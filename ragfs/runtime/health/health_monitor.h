// HealthMonitor: probes the mounts and the cache provider of an Instance, and logs every change of their state.
//
// Each component has its own HealthProbe. A probe goes to the storage, past the cache, and its result never affects
// other calls. A background thread starts the probes that are due, and compares the states with those that it logged
// last. Disks are only reported, because the store detects and logs their failures (docs/guides/disk-cache.md).
// Thread-safety: all methods may be called from any thread. A child of fork() has no background thread, but can call
// report() and check_now().
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/context.h"
#include "ragfs/runtime/health/health_report.h"

namespace ragfs {

class Instance;
struct CacheReport;

class HealthMonitor {
 public:
  enum class Polling : uint8_t {
    periodic,       // probes everything, also while idle
    after_failure,  // probes a backend or provider on another machine only after a failed call, until it recovers
  };

  // `instance` must outlive the monitor.
  explicit HealthMonitor(const Instance& instance);
  ~HealthMonitor();
  HealthMonitor(const HealthMonitor&) = delete;
  HealthMonitor& operator=(const HealthMonitor&) = delete;

  // Starts the background thread. Does nothing if it has been started or stopped before.
  void start(Polling polling);
  // Ends the background thread and interrupts the probes. Final and idempotent.
  void stop();

  // Returns the current states, with the latest result of each probe. Does no I/O and does not wait.
  HealthReport report() const;
  // Probes all components in parallel, and returns report() when they have responded or timed out, which takes at
  // most 6 s, or at the deadline.
  HealthReport check_now(Deadline deadline);

 private:
  class StateLog;
  struct Target;
  using Targets = std::vector<std::shared_ptr<Target>>;
  struct KnownState {
    HealthState state = HealthState::ok;
    std::string reason;
    int64_t since_ms = 0;
  };

  // Adds a target for each new component, removes those of unmounted backends, and returns all.
  Targets update_targets();
  HealthReport report(const CacheReport& cache) const;
  // Returns the current error of the Target with this name and mount ID, if any.
  std::optional<Error> failure_of(std::string_view name, uint64_t mount_id, const CacheReport& cache) const
      RAGFS_REQUIRES(mutex_);
  // Sets the age of the report, and the time at which the state of each component began.
  void add_times(HealthReport& report) const RAGFS_REQUIRES(mutex_);
  Deadline tick();
  void start_due_probes(Polling polling);
  // Stores the states of `report`, and returns the components whose state or reason has changed.
  std::vector<ComponentHealth> record_changes(const HealthReport& report);

  const Instance& instance_;
  const int64_t created_ms_;  // Unix time
  std::atomic<bool> stopped_{false};
  std::atomic<Polling> polling_{Polling::periodic};
  std::unique_ptr<StateLog> state_log_;  // used only by tick()
  mutable Mutex mutex_;
  Targets targets_ RAGFS_GUARDED_BY(mutex_);
  std::map<std::string, KnownState> known_ RAGFS_GUARDED_BY(mutex_);  // by ComponentHealth::subject()
  PeriodicTask task_;
  const ForkGuard fork_guard_;
};

}  // namespace ragfs

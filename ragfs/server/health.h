// HealthMonitor: checks the mounts and the cache provider in the background.
//
// Every kIntervalMs, a job on the worker pool stats the root of each mount and runs the provider's health check.
// /health returns the latest result without blocking, so it responds even if the backends hang. An overdue check is
// itself reported as a problem. The result never affects other requests.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/server/worker_pool.h"

namespace ragfs::server {

struct HealthProblem {
  std::string summary;  // names no host path or server address
  std::string detail;   // may name them; "" = none
};

struct HealthReport {
  size_t failed_mounts = 0;
  std::vector<HealthProblem> problems;  // empty = healthy
  int64_t age_ms = 0;                   // since the last check finished; -1 = no check yet
};

class HealthMonitor {
 public:
  static constexpr int64_t kIntervalMs = 2'000;
  static constexpr int64_t kOverdueMs = 10'000;

  HealthMonitor(Instance& instance, WorkerPool& pool) : instance_(instance), pool_(pool) {}
  // Starts a check if one is due. Call it more often than every kIntervalMs.
  void tick();
  HealthReport report();

 private:
  void check();

  Instance& instance_;
  WorkerPool& pool_;
  Mutex mutex_;
  std::vector<HealthProblem> mount_problems_ RAGFS_GUARDED_BY(mutex_);
  std::string provider_error_ RAGFS_GUARDED_BY(mutex_);
  int64_t checked_at_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // monotonic; 0 = never
  int64_t started_at_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // of the running check; 0 = none
};

}  // namespace ragfs::server

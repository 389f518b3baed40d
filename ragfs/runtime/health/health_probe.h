// HealthProbe: runs one health check on a thread of its own and keeps the latest result.
//
// A check that hangs, such as a stat on a dead NFS server, therefore delays neither other checks nor the readers of
// the result. It counts as failed after its timeout, and no further check starts until it has returned.
// Thread-safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "ragfs/backend.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::redis {
class RedisClient;
}

namespace ragfs {

// Must not refer to the probe's owner, because a check that hangs outlives it.
using HealthCheck = std::function<Result<void>(Deadline)>;

// Returns a check that sends one request to the storage of `backend`. It succeeds once the backend is destroyed.
// The check's errors: those of the storage; stale_handle if a local directory works, but has lost its path.
// read_only means that a database responds, but its writes are blocked.
HealthCheck backend_check(std::weak_ptr<Backend> backend);
// The same for a Redis server.
HealthCheck redis_check(std::weak_ptr<redis::RedisClient> client);

class HealthProbe {
 public:
  struct Outcome {
    std::optional<Error> error;  // unset if the check has passed or has not run yet
    int64_t finished_ns = 0;     // monotonic; 0 = never
  };

  HealthProbe(HealthCheck check, int64_t timeout_ms);
  // Interrupts a running check and waits for it, at most for a second.
  ~HealthProbe();
  HealthProbe(const HealthProbe&) = delete;
  HealthProbe& operator=(const HealthProbe&) = delete;

  // Starts a check, unless one is running. Does not wait for it.
  void start();
  // Waits until the running check has finished or is overdue, at most until the deadline.
  void wait(Deadline deadline) const;
  // Does not block.
  Outcome latest() const;

 private:
  struct Run;

  const HealthCheck check_;
  const int64_t timeout_ms_;
  mutable Mutex mutex_;
  Outcome previous_ RAGFS_GUARDED_BY(mutex_);          // of the run before run_
  std::shared_ptr<Run> run_ RAGFS_GUARDED_BY(mutex_);  // the most recent one; shared with its thread
  Thread thread_ RAGFS_GUARDED_BY(mutex_);
  const ForkGuard fork_guard_;
};

}  // namespace ragfs

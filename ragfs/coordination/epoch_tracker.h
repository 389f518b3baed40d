// EpochTracker: obtains epoch leases from a LogSource and passes them to the LogFollower.
//
// An epoch lease is the time for which a node may trust the epoch record, which names the current log. Only one thread
// asks the source at a time. The threads that wait meanwhile use that thread's lease if it is recent enough.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <atomic>
#include <memory>

#include "ragfs/coordination/log_follower.h"
#include "ragfs/coordination/serial_gate.h"

namespace ragfs {

class EpochTracker {
 public:
  // `follower` must outlive the tracker.
  EpochTracker(std::unique_ptr<LogSource> source, LogFollower& follower);

  // Tries to obtain this process's first epoch lease, and with it the log to use.
  void join_epoch();
  // Tries to obtain an epoch lease that is valid at `at_ns`. Does nothing if the node already has such a lease, or if
  // it is in the mode `revalidate`, in which the background thread makes all retries.
  void renew_for_read(int64_t at_ns, Deadline deadline);
  // Asks the LogSource for a new epoch lease, unless another thread is already asking.
  void renew_in_background();
  // Returns the current session (this process's state for one epoch), once it permits writes and its epoch lease is
  // valid at `at_ns`. `failed` is a session whose log has just failed, or nullptr. That session is returned only if the
  // source grants its log again.
  // Errors: timeout, unavailable, and those of the source.
  Result<std::shared_ptr<LogSession>> session_for_write(int64_t at_ns, const LogSession* failed, Deadline deadline);
  // True if the last renewal found that the processes are still choosing a log, so that the next renewal must follow
  // soon.
  bool renews_soon() const { return renews_soon_.load(); }

 private:
  // Asks the LogSource for an epoch lease, and passes it to the follower. Must be called inside gate_.run().
  Result<std::shared_ptr<LogSession>> acquire(LogNeed need, uint64_t failed, Deadline timeout, Deadline deadline);

  const std::unique_ptr<LogSource> source_;
  LogFollower& follower_;
  SerialGate gate_;
  std::atomic<bool> renews_soon_{false};
};

}  // namespace ragfs

// EpochTracker: obtains epoch leases from a LogSource and passes them to the LogFollower.
//
// Only one thread asks the source at a time. Threads that wait meanwhile share its answer if that is recent enough.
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

  // Tries to obtain the first lease.
  void join_epoch();
  // Tries to obtain a lease that covers `at_ns`, unless there is one or the follower is blocked.
  void renew_for_read(int64_t at_ns, Deadline deadline);
  // Asks the source, unless another thread is doing so.
  void renew_in_background();
  // Returns the current session, which permits writes and whose lease covers `at_ns`. `failed` is a session whose log
  // has just failed, or nullptr; it is returned only if the source grants that log again.
  // Errors: timeout, unavailable, the source's.
  Result<std::shared_ptr<LogSession>> session_for_write(int64_t at_ns, const LogSession* failed, Deadline deadline);
  // LogGrant::renews_soon of the last grant.
  bool renews_soon() const { return renews_soon_.load(); }

 private:
  // Must be called inside gate_.
  Result<std::shared_ptr<LogSession>> acquire(LogNeed need, uint64_t failed, Deadline timeout, Deadline deadline);

  const std::unique_ptr<LogSource> source_;
  LogFollower& follower_;
  SerialGate gate_;
  std::atomic<bool> renews_soon_{false};
};

}  // namespace ragfs

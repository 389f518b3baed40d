// LeaseRenewer: decides when a node renews its leases: on demand for a read, and ahead of time in the background.
//
// The background thread wakes twice a second, even if the node is idle. It renews the presence lease by probing for
// writers on this host that use another log. It also checks that the ring still exists, and polls the log if the view
// may be behind. The interval between two reads of the epoch record is:
// - 0.5 s while the nodes are choosing a log;
// - otherwise 1 s if the node was used within its idle timeout;
// - otherwise 5 s if the node has no log, or if a request to the log or a read of the record has failed;
// - otherwise 30 s. The epoch lease then lapses, and the next read or write renews it.
// A second thread reads the epoch record, so that a slow backend cannot make the presence lease lapse.
// If the probes are slow many times in a row, a node that has reached its idle timeout stops probing, and its presence
// lease lapses too.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <atomic>

#include "ragfs/base/periodic_task.h"
#include "ragfs/coordination/epoch_tracker.h"

namespace ragfs {

class LeaseRenewer {
 public:
  // How long a read waits for the mutex of the log in shared memory (the ring) before it revalidates.
  static constexpr int64_t kReadRingTimeoutMs = 1;
  // How long a process waits for the mutex of the log in shared memory (the ring) when it appends a mark or polls,
  // except during a read.
  static constexpr int64_t kMarkRingTimeoutMs = 100;

  // The arguments must outlive the renewer. The destructor interrupts a running request of the background thread.
  LeaseRenewer(const CoordinatorOptions& options, LogFollower& follower, EpochTracker& epochs);
  ~LeaseRenewer();

  // Starts the background thread, unless it is running. Without the thread, reads renew the leases themselves, which is
  // slower but causes no stale read.
  void start();
  // Obtains the first leases.
  void join_log();
  // Renews the leases that a read needs if it starts now. Returns false if that has failed.
  bool renew_for_read(int64_t ring_timeout_ms, Deadline deadline);
  // Like renew_for_read(), but never waits. It only polls a ring, and only if the ring's lock is free and no other
  // thread is polling.
  bool try_poll_ring();
  // Records a use of the node, so that the background thread keeps renewing the epoch lease until the idle timeout.
  void note_use() { was_used_.store(true, std::memory_order_relaxed); }
  void set_idle_timeout_ms(int64_t timeout_ms) { idle_timeout_ms_ = timeout_ms; }

 private:
  // Prepares a read at `at_ns`: renews the presence lease, raises the floor and polls the log, each only if necessary.
  // Only one thread does this at a time. `wait` limits the wait for another such thread, and `deadline` limits the
  // request to the log.
  void catch_up(int64_t at_ns, int64_t ring_timeout_ms, Deadline wait, Deadline deadline);
  Deadline run();
  void tick();
  void request_epoch_renewal();
  Deadline renew_epoch();
  // Whether the background thread keeps the presence lease and the view of the log up to date.
  bool stays_current() const;
  // Renews the presence lease by looking for writers on this host that use another log. Counts how many of these probes
  // in a row were slow.
  void probe(const LogSession& session);
  // If this process has served a read recently, polls Redis before the read lease ends, so that hits need not wait for
  // a poll. Returns the time of the next poll.
  Deadline poll_ahead();

  const CoordinatorOptions& options_;
  LogFollower& follower_;
  EpochTracker& epochs_;

  SerialGate poll_gate_;
  // When a request to the log last failed in catch_up(). Accessed only inside poll_gate_.run().
  int64_t poll_failed_at_ns_ = INT64_MIN;
  std::atomic<bool> was_used_{false};
  std::atomic<bool> polls_ahead_{false};
  std::atomic<bool> started_{false};
  std::atomic<int64_t> idle_timeout_ms_{60'000};
  std::atomic<bool> is_renewing_epoch_{false};
  std::atomic<bool> should_catch_up_{false};

  // Used by the background thread only.
  Deadline next_tick_;  // When tick() runs next. start() sets the first time.
  Deadline recently_read_until_ = Deadline::at_ns(0);
  Deadline recently_used_until_ = Deadline::at_ns(0);
  int64_t ticks_since_renewal_ = 0;
  int64_t consecutive_slow_probes_ = 0;

  PeriodicTask task_{"ragfs-leases", [this] { return run(); }};
  PeriodicTask epoch_task_{"ragfs-epoch", [this] { return renew_epoch(); }};
};

}  // namespace ragfs

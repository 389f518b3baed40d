#include "ragfs/coordination/lease_renewer.h"

#include <algorithm>

#include "ragfs/base/slack.h"

namespace ragfs {
namespace {

constexpr int64_t kRenewerTickMs = 500;
constexpr int64_t kRecentReadMs = 1'000;
// The number of ticks of 500 ms between two reads of the epoch record. Even an idle node must read the record and
// follow a new epoch. Otherwise it would keep signaling that it uses the old log, and the other processes on its host
// would have to revalidate their hits.
constexpr int64_t kBusyRenewalTicks = 2;
constexpr int64_t kDegradedRenewalTicks = 10;
constexpr int64_t kIdleRenewalTicks = 60;
// A node regularly probes for writers on its host that use another log. An idle node stops doing so after
// kMaxSlowProbes slow probes in a row. For each probe, the kernel walks the presence locks of all nodes on the host, so
// the total cost is quadratic: 170 idle nodes would use most of a core. A few slow probes are tolerated, because they
// may only mean that the thread was preempted.
constexpr int64_t kSlowProbeNs = kNsPerMs;
constexpr int64_t kMaxSlowProbes = 20;

}  // namespace

LeaseRenewer::LeaseRenewer(const CoordinatorOptions& options, LogFollower& follower, EpochTracker& epochs)
    : options_(options), follower_(follower), epochs_(epochs) {}

// Each task wakes the other, so both must have stopped before either is destroyed.
LeaseRenewer::~LeaseRenewer() {
  epoch_task_.request_stop();
  task_.stop();
  epoch_task_.stop();
}

void LeaseRenewer::start() {
  if (started_.load() || started_.exchange(true)) return;
  next_tick_ = Deadline::in_ms(kRenewerTickMs);
  if (!task_.wake_at(next_tick_)) started_ = false;  // If no thread could be started, the next call tries again.
}

void LeaseRenewer::join_log() {
  epochs_.join_epoch();
  catch_up(options_.clock->monotonic_ns(), kMarkRingTimeoutMs, Deadline::in_ms(0), Deadline::never());
  // If the start has failed or the epoch is pending, treat the node as busy, so that the background thread retries
  // soon.
  if (follower_.is_blocked()) note_use();
}

bool LeaseRenewer::renew_for_read(int64_t ring_timeout_ms, Deadline deadline) {
  if (follower_.is_blocked()) return false;
  const int64_t start_ns = options_.clock->monotonic_ns();
  epochs_.renew_for_read(start_ns, deadline);
  if (follower_.is_blocked()) return false;
  catch_up(start_ns, ring_timeout_ms,
           Deadline::earlier(deadline, Deadline::in_ms(with_slack(LogFollower::kRequestTimeoutMs))), deadline);
  if (!polls_ahead_.load() && task_.has_thread() && !follower_.session()->is_ring) (void)task_.wake();
  return follower_.covers(start_ns);
}

bool LeaseRenewer::try_poll_ring() {
  const int64_t start_ns = options_.clock->monotonic_ns();
  const std::shared_ptr<LogSession> session = follower_.session();
  if (!session->is_ring) return false;
  poll_gate_.run(Deadline::in_ms(0), [&] { (void)follower_.poll(*session, /*ring_timeout_ms=*/0, Deadline::never()); });
  return follower_.covers(start_ns);
}

void LeaseRenewer::catch_up(int64_t at_ns, int64_t ring_timeout_ms, Deadline wait, Deadline deadline) {
  poll_gate_.run(wait, [&] {
    const std::shared_ptr<LogSession> session = follower_.session();
    // If another thread's poll has failed since `at_ns`, do not try again. Otherwise, each of the waiting threads would
    // wait for the failing log in turn.
    if (session == nullptr || session->grant.log == nullptr || poll_failed_at_ns_ > at_ns) return;
    if (!follower_.has_presence_lease(at_ns)) follower_.renew_presence_lease(*session);
    bool succeeded = true;
    if (follower_.needs_new_floor() && !follower_.is_blocked()) {
      succeeded = follower_.raise_floor(*session, ring_timeout_ms, deadline);
    } else if (!follower_.is_synchronized(at_ns)) {
      succeeded = follower_.poll(*session, ring_timeout_ms, deadline).has_value();
    }
    if (!succeeded && !caller_gave_up(deadline)) poll_failed_at_ns_ = options_.clock->monotonic_ns();
  });
}

Deadline LeaseRenewer::run() {
  const bool was_read = follower_.take_was_read();
  if (was_read) recently_read_until_ = Deadline::in_ms(kRecentReadMs);
  if (was_used_.exchange(false) || was_read) recently_used_until_ = Deadline::in_ms(idle_timeout_ms_);
  if (next_tick_.expired()) {
    next_tick_ = Deadline::in_ms(kRenewerTickMs);
    tick();
  }
  if (should_catch_up_.exchange(false) && stays_current() && !task_.stopping()) {
    catch_up(options_.clock->monotonic_ns(), kReadRingTimeoutMs, Deadline::in_ms(0), Deadline::never());
  }
  const Deadline next_poll = poll_ahead();
  polls_ahead_ = !next_poll.is_never();
  follower_.report_change();
  return Deadline::earlier(next_tick_, next_poll);
}

void LeaseRenewer::tick() {
  bool is_gone = follower_.lost_epoch() != 0;
  bool is_leased = true;
  bool has_log = false;
  // `session` is limited to this `if`, so that it is released before the epoch lease is renewed below. A session owns
  // the presence locks, which show the processes on this host which log we use. If the renewal started a new session
  // while the old one still existed, we would mistake our old locks for those of a process with another log.
  if (const std::shared_ptr<LogSession> session = follower_.session()) {
    has_log = session->grant.log != nullptr;
    is_gone = is_gone || (has_log && session->grant.log->is_replaced());
    is_leased = session->epoch_lease_until_ns != INT64_MAX;
    if (has_log && stays_current()) probe(*session);
  }
  int64_t interval_ticks = !has_log || follower_.needs_epoch_record() ? kDegradedRenewalTicks : kIdleRenewalTicks;
  if (!recently_used_until_.expired()) interval_ticks = kBusyRenewalTicks;
  if (epochs_.renews_soon()) interval_ticks = 1;
  if (is_gone || ((is_leased || !has_log) && ++ticks_since_renewal_ >= interval_ticks)) request_epoch_renewal();
  should_catch_up_ = true;
}

void LeaseRenewer::request_epoch_renewal() {
  if (is_renewing_epoch_.exchange(true)) return;  // A renewal is running. The next tick tries again.
  ticks_since_renewal_ = 0;
  // If the thread of epoch_task_ cannot be started, renew on this thread.
  if (!epoch_task_.wake()) (void)renew_epoch();
}

Deadline LeaseRenewer::renew_epoch() {
  epochs_.renew_in_background();
  is_renewing_epoch_ = false;
  // After a change of the epoch, this process must search its host for writers with another log, and raise its floor.
  // Wake the thread of task_ to do both, instead of doing them here. That thread may still be in tick() and hold the
  // locks that show our use of the previous log, and a search from here would mistake them for another process's locks.
  if (follower_.needs_new_floor()) should_catch_up_ = true;
  (void)task_.wake();
  return Deadline::never();
}

bool LeaseRenewer::stays_current() const {
  if (!options_.caches) return false;
  // A process that currently revalidates every hit keeps renewing its leases in the background even if it is idle. Its
  // readers do not try to renew the leases, so the process depends on the background thread to get them back.
  return consecutive_slow_probes_ < kMaxSlowProbes || !recently_used_until_.expired() || follower_.is_blocked();
}

void LeaseRenewer::probe(const LogSession& session) {
  const int64_t start_ns = options_.clock->monotonic_ns();
  follower_.renew_presence_lease(session);
  const bool was_slow = options_.clock->monotonic_ns() - start_ns > kSlowProbeNs;
  consecutive_slow_probes_ = was_slow ? consecutive_slow_probes_ + 1 : 0;
}

Deadline LeaseRenewer::poll_ahead() {
  if (recently_read_until_.expired() || follower_.is_blocked() || !options_.caches || task_.stopping()) return {};
  const std::shared_ptr<LogSession> session = follower_.session();
  if (session->is_ring) return {};
  const int64_t interval_ns = std::max(session->grant.read_lease_ns / 2, kNsPerMs / 2);
  const Deadline next = Deadline::in_ns(interval_ns);
  // Skip this poll only if the read lease will still be valid when the next poll has been answered. That poll is sent
  // in one interval, and its answer is assumed to take half an interval.
  const int64_t needed_until_ns = options_.clock->monotonic_ns() + interval_ns + interval_ns / 2;
  if (session->grant.log != nullptr && !follower_.is_synchronized(needed_until_ns)) {
    poll_gate_.run(Deadline::in_ms(0), [&] { (void)follower_.poll(*session, 0, Deadline::never()); });
  }
  return next;
}

}  // namespace ragfs

#include "ragfs/coordination/epoch_tracker.h"

#include <utility>

namespace ragfs {
namespace {

// A reader waits at most one lease for the epoch record. The lease counts from the request, so a later answer would
// grant a lease that has already ended.
constexpr int64_t kReaderRenewalTimeoutMs = kLeaseMs;
// How long a reader waits for another thread that is renewing the epoch lease. The reader then revalidates instead,
// because that thread may be a writer that waits for seconds until a pending epoch becomes active.
constexpr int64_t kReaderGateTimeoutMs = 250;
// The time limit for one renewal of the epoch lease in the background, including its attempts to open a log and to
// change the epoch record.
constexpr int64_t kBackgroundRenewalTimeoutMs = 5'000;

}  // namespace

EpochTracker::EpochTracker(std::unique_ptr<LogSource> source, LogFollower& follower)
    : source_(std::move(source)), follower_(follower) {}

void EpochTracker::join_epoch() {
  const Deadline timeout = Deadline::in_ms(kBackgroundRenewalTimeoutMs);
  gate_.run(timeout, [&] { (void)acquire(LogNeed::read, 0, timeout, Deadline::never()); });
}

void EpochTracker::renew_for_read(int64_t at_ns, Deadline deadline) {
  const auto is_needed = [&] { return !follower_.is_blocked() && follower_.session()->epoch_lease_until_ns <= at_ns; };
  if (!is_needed()) return;
  gate_.run(Deadline::earlier(deadline, Deadline::in_ms(kReaderGateTimeoutMs)), [&] {
    if (is_needed()) (void)acquire(LogNeed::read, 0, Deadline::in_ms(kReaderRenewalTimeoutMs), deadline);
  });
}

void EpochTracker::renew_in_background() {
  gate_.run(Deadline::in_ms(0), [&] {
    const Deadline timeout = Deadline::in_ms(kBackgroundRenewalTimeoutMs);
    (void)acquire(LogNeed::background, follower_.lost_epoch(), timeout, Deadline::never());
  });
}

Result<std::shared_ptr<LogSession>> EpochTracker::session_for_write(int64_t at_ns, const LogSession* failed,
                                                                    Deadline deadline) {
  Result<std::shared_ptr<LogSession>> result;
  bool must_acquire = false;
  const auto current_suffices = [&] {
    must_acquire = source_->note_write();
    if (must_acquire) return false;
    result = follower_.session();
    const LogSession* const session = result->get();
    return session != nullptr && session != failed && session->grant.may_write && session->epoch_lease_until_ns > at_ns;
  };
  if (current_suffices()) return result;
  const bool entered = gate_.run(deadline, [&] {
    if (current_suffices()) return;
    result = acquire(LogNeed::write, failed != nullptr ? failed->grant.epoch : 0, Deadline::never(), deadline);
    // Accept a lease that ends exactly at `at_ns`. If the epoch record is missing, the lease ends at the time of the
    // request, which may equal `at_ns`.
    if (result && (!(*result)->grant.may_write || (*result)->epoch_lease_until_ns < at_ns)) {
      result = fail(ErrorCode::unavailable, "the epoch record does not permit writes yet");
    }
    // A short-lived command may use the log for the first time now, at its first write. Send a request to the log
    // before the intent, by raising the floor. The first reply of a log always says that this process has missed
    // entries, and if that reply came during the write, the written content could not be cached.
    if (must_acquire && result && (*result)->grant.log != nullptr && follower_.needs_new_floor()) {
      follower_.raise_floor(**result, LogFollower::kRequestTimeoutMs, deadline);
    }
  });
  if (!entered) return fail(ErrorCode::timeout, "timed out while waiting for the epoch record");
  return result;
}

Result<std::shared_ptr<LogSession>> EpochTracker::acquire(LogNeed need, uint64_t failed, Deadline timeout,
                                                          Deadline deadline) {
  Result<LogGrant> grant = source_->acquire(need, failed, Deadline::earlier(timeout, deadline));
  renews_soon_ = grant && grant->renews_soon;
  if (grant) return follower_.adopt(*std::move(grant));
  if (!caller_gave_up(deadline)) follower_.note_source_failure(grant.error());
  return std::unexpected(std::move(grant).error());
}

}  // namespace ragfs

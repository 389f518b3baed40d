// LogFollower: a node's view of the current log, and the leases that say whether reads may rely on that view.
//
// Every request to the log passes through exchange(), which applies the reply to the view and thereby renews the read
// lease. The follower never decides when to renew a lease; LeaseRenewer does. Times whose names end in `_ns` are on
// CoordinatorOptions::clock.
// Thread safety: all methods may be called concurrently. No mutex is held during a request.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <string>

#include "ragfs/base/sync.h"
#include "ragfs/coordination/coordinator.h"
#include "ragfs/coordination/deferred_wait.h"
#include "ragfs/coordination/polling_scope.h"
#include "ragfs/coordination/rules.h"

namespace ragfs {

// A session is the state of this node's use of one epoch. It owns the presence locks, which show the other processes on
// this host which log this node uses. A running write holds a reference to its session, so those locks stay held until
// the write ends, even if the epoch changes.
struct LogSession {
  explicit LogSession(LogGrant granted);

  // The log and the permissions with which the session started. Later renewals for the same log only update
  // epoch_lease_until_ns.
  const LogGrant grant;
  const bool is_ring;
  std::atomic<int64_t> epoch_lease_until_ns;
  // The time from which this node may write, because the processes on this host that use another log have stopped
  // serving hits. It is -1 until the presence lock `writing` is taken, and 0 if no such process was caching. Unlike the
  // other times, it is on the clock of Deadline.
  std::atomic<int64_t> writable_at_ns{-1};
};

// True if the caller's deadline has passed or the caller was interrupted. A failed request then does not show that the
// log or the backend is faulty.
bool caller_gave_up(Deadline deadline);

class LogFollower {
 public:
  static constexpr int64_t kRequestTimeoutMs = 1'000;

  // `options` must outlive the follower.
  explicit LogFollower(const CoordinatorOptions& options);

  // --- Reads ---

  const LogView& view() const { return view_; }
  // Whether all leases are valid now, so that a read may rely on view(). The view may change to another epoch right
  // after this call. That is safe, because the view then gets a new floor, which rejects every cache entry whose fill
  // began before this call.
  bool is_current() const noexcept {
    if (!was_read_.load(std::memory_order_relaxed) && !PollingScope::is_active()) {
      was_read_.store(true, std::memory_order_relaxed);
    }
    return is_before(current_until_ns_) && is_at_head();
  }
  // True if the log is in shared memory (a ring), all leases are valid, and the view is only slightly behind the ring's
  // latest position. One poll then makes is_current() true, and that poll is short enough to run on an event loop.
  bool is_just_behind_ring() const noexcept;
  // Whether a reader should poll the ring although the view is current. A ring expires overdue intents only during a
  // request, so readers poll it regularly while an intent is open.
  bool needs_expiry_poll() const noexcept { return !is_before(expiry_poll_ns_); }
  // Whether all leases are valid for a read that started at `start_ns`.
  bool covers(int64_t start_ns) const;
  // Whether the view is recent enough for a read that started at `start_ns`, so that the read needs no poll.
  bool is_synchronized(int64_t start_ns) const;
  // Whether this process must revalidate every hit (the mode `revalidate`). Readers then do not try to renew the
  // leases; only the background thread retries.
  bool is_blocked() const { return blocked_.load(); }
  // Whether is_current() has been called outside a PollingScope since the last call of this method.
  bool take_was_read() { return was_read_.exchange(false, std::memory_order_relaxed); }

  // --- The epoch lease ---

  // Returns this process's state for the current epoch, or nullptr before the first call of adopt().
  std::shared_ptr<LogSession> session() const;
  // Accepts a new permission to use a log. If `grant` continues the current session, extends that session's epoch
  // lease. Otherwise starts a new session with an empty view. Returns the session that is now current.
  std::shared_ptr<LogSession> adopt(LogGrant grant);
  void note_source_failure(const Error& error);
  // Returns the current epoch if its log is permanently lost, and otherwise 0.
  uint64_t lost_epoch() const;
  // Whether the epoch record should be read again soon. That is the case if the last read of it has failed, or if the
  // log has failed, because another node may then have named a new log in the record.
  bool needs_epoch_record() const;
  // Whether mutations that were announced in the previous epoch may still be running.
  bool is_epoch_new() const;
  // Whether a write whose intent this process has missed may have taken effect during the last `age_ns`.
  bool may_have_missed_write(int64_t age_ns) const;

  // --- The log ---

  // Returns a new ID for a log entry.
  uint64_t next_id();
  // Sends a request to the log of `session`, which must have a log. The request appends `entry` unless it is nullptr.
  // The reply is applied to the view if `session` is still the current session. Waits at most `ring_timeout_ms` for a
  // ring, and kRequestTimeoutMs for Redis.
  // Errors: those of InvalidationLog::exchange().
  Result<LogReply> exchange(const LogSession& session, const LogEntry* entry, int64_t ring_timeout_ms,
                            Deadline deadline);
  // An exchange() that appends nothing.
  Result<LogReply> poll(const LogSession& session, int64_t ring_timeout_ms, Deadline deadline) {
    return exchange(session, nullptr, ring_timeout_ms, deadline);
  }
  // These two methods find out whether another change of `covering` has overlapped a write. They call the LogView
  // methods of the same names under the mutex.
  void begin_overlap_check(uint64_t intent_id, std::vector<ObjectId> covering);
  bool end_overlap_check(uint64_t intent_id);
  // Calls `visit(id, objects)` for each open intent in the view, and returns true. `visit` must not block. If `session`
  // is no longer the current session, returns false without a call.
  template <typename Visit>
  bool visit_open_intents(const LogSession& session, const Visit& visit) const {
    const MutexLock lock(mutex_);
    if (session_.get() != &session) return false;
    for (const auto& [id, objects] : view_.open_intents()) visit(id, objects);
    return true;
  }

  // --- Changes that are not in the log ---

  const UnknownOutcomes& unknown_outcomes() const { return unknown_outcomes_; }
  DeferredWait& deferred_wait() { return deferred_wait_; }
  bool has_unannounced_writes() const noexcept { return has_unannounced_writes_.load(std::memory_order_relaxed); }
  bool has_presence_lease(int64_t at_ns) const;
  void renew_presence_lease(const LogSession& session);
  // Stops all hits until a later call of raise_floor() has succeeded. If `cause` is `outside_change`, that call raises
  // the floors of all nodes, and not only this node's.
  void require_new_floor(FloorCause cause);
  bool needs_new_floor() const;
  // Remembers that the backend differs from a cache entry with `stamp` while the log is unreachable. Once the log
  // answers, reports an outside change unless a mutation of `covering` explains the difference.
  void defer_outside_change(std::vector<ObjectId> covering, Stamp stamp);
  // Appends a mark and raises the floor to it. Returns false if the log failed.
  bool raise_floor(const LogSession& session, int64_t ring_timeout_ms, Deadline deadline);
  // Appends a mark for `objects`, or requests a new floor if that fails. Returns the ID for end_lock_mark(), or 0.
  uint64_t require_revalidation(std::span<const ObjectId> objects, MarkScope scope, int64_t ring_timeout_ms);
  void end_lock_mark(uint64_t id, KeptEntries kept);
  void set_unwatched(std::string reason, Deadline until, StartupPhase startup);
  Deadline unwatched_until() const noexcept { return unwatched_until_; }
  // set_unwatched() can start a mode in which every hit is revalidated until the time `until`. If that time has passed,
  // this method ends the mode and requests a new floor.
  void expire_unwatched();

  // --- Status ---

  CoordinationStatus status() const;
  // Calls CoordinatorOptions::on_change if the `mode` or the `reason` of status() has changed. Two calls of on_change
  // never overlap. Also calls on_floor_rise for each rise of the floor that has not been reported yet.
  void report_change();
  void abandon_in_child() noexcept;

 private:
  // Why every hit is revalidated. An empty string means that the cause does not apply.
  struct Problems {
    std::string unwatched;
    std::string source;  // The epoch lease has lapsed and cannot be renewed.
    std::string grant;   // The epoch has no log that this node can use.
    std::string log;
    std::string presence;
    StartupPhase unwatched_startup = StartupPhase::none;
    StartupPhase grant_startup = StartupPhase::none;
    const std::string& first() const;
    StartupPhase startup_of_first() const;
  };

  // A difference between a cache entry and the backend that was found while the log was unreachable. See
  // Coordinator::defer_outside_change().
  struct Difference {
    std::vector<ObjectId> covering;
    Stamp stamp;
    int64_t seen_ns;
  };

  bool is_before(const std::atomic<int64_t>& time_ns) const noexcept {
    const int64_t until_ns = time_ns.load(std::memory_order_acquire);
    return until_ns == INT64_MAX || clock_.monotonic_ns() < until_ns;
  }
  bool is_at_head() const noexcept {
    const std::atomic<uint64_t>* const head = shared_head_.load(std::memory_order_acquire);
    return head == nullptr || head->load(std::memory_order_acquire) == view_.position() ||
           !rule_enabled(Rule::kReadLease);
  }
  void start_session(LogGrant grant) RAGFS_REQUIRES(mutex_);
  void apply(const LogReply& reply) RAGFS_REQUIRES(mutex_);
  // Records the view's open intents as writes with an unknown outcome, because this node may never see how they ended.
  // Call this before the view discards them, which it does when it has missed log entries (a gap) or is reset.
  void abandon_open_intents() RAGFS_REQUIRES(mutex_);
  void request_floor(FloorCause cause) RAGFS_REQUIRES(mutex_);
  // differences_ lists the cache entries that were found to differ from the backend. Decides for each difference
  // whether a mutation in the log explains it, and requests a new floor for all nodes if one is unexplained. The view
  // must include the reply to a request that was sent at `sent_ns`.
  void judge_differences(int64_t sent_ns) RAGFS_REQUIRES(mutex_);
  void count_floor_rise(FloorCause cause) RAGFS_REQUIRES(mutex_);
  void report_floor_rises();
  // Appends `mark` to the log. Returns whether it has taken effect in the current view.
  bool append_mark(const LogSession& session, const LogEntry& mark, MarkScope scope, int64_t ring_timeout_ms,
                   Deadline deadline);
  void note_log_failure(const LogSession& session, const Error& error);
  int64_t read_lease_until_ns() const RAGFS_REQUIRES(mutex_);
  int64_t other_leases_until_ns() const RAGFS_REQUIRES(mutex_);
  bool has_read_lease(int64_t start_ns) const RAGFS_REQUIRES(mutex_);
  CoordinationStatus current_status() const RAGFS_REQUIRES(mutex_);
  void set_problem(std::string& problem, std::string text) RAGFS_REQUIRES(mutex_);
  // Updates the atomics that readers check without the mutex. Must be called after every change of a lease or of
  // problems_.
  void publish() RAGFS_REQUIRES(mutex_);

  const CoordinatorOptions& options_;
  const Clock& clock_;
  std::atomic<int64_t> current_until_ns_{INT64_MIN};
  std::atomic<int64_t> expiry_poll_ns_{INT64_MAX};
  std::atomic<const std::atomic<uint64_t>*> shared_head_{nullptr};
  mutable std::atomic<bool> was_read_{false};
  std::atomic<bool> blocked_{true};
  LogView view_;  // Changed only under mutex_.
  std::atomic<uint64_t> id_sequence_;
  std::atomic<bool> status_changed_{false};
  std::atomic<bool> floor_has_risen_{false};
  std::atomic<bool> has_unannounced_writes_{false};
  // When the upgrade period ends, or never() outside that period. Written under mutex_.
  std::atomic<Deadline> unwatched_until_{Deadline::never()};
  UnknownOutcomes unknown_outcomes_{clock_};
  DeferredWait deferred_wait_;

  mutable Mutex mutex_;
  std::shared_ptr<LogSession> session_ RAGFS_GUARDED_BY(mutex_);
  // The logs in shared memory (rings) that this process has used recently. They stay mapped, because a thread in
  // is_current() may still hold a pointer into one of them.
  std::deque<std::shared_ptr<InvalidationLog>> recent_rings_ RAGFS_GUARDED_BY(mutex_);
  // The time at which the latest request that the log has answered was sent. The read lease counts from this time.
  int64_t synchronized_at_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;
  int64_t presence_until_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;
  // floors_required_ counts the calls that have asked for a new floor, and floors_raised_ counts how many of them are
  // satisfied. No hit is served while the two differ. raise_floor() appends a mark to the log, and thereby satisfies
  // only the calls that were made before it sent that mark.
  uint64_t floors_required_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t floors_raised_ RAGFS_GUARDED_BY(mutex_) = 0;
  // The value that floors_required_ had after the last outside change asked for a new floor. While it is above
  // floors_raised_, that change still has to be reported to the other nodes.
  uint64_t outside_change_request_ RAGFS_GUARDED_BY(mutex_) = 0;
  // The cause of the oldest request for a new floor that is not satisfied yet.
  FloorCause floor_cause_ RAGFS_GUARDED_BY(mutex_) = FloorCause::start;
  FloorRises unreported_rises_ RAGFS_GUARDED_BY(mutex_) = {};
  std::vector<Difference> differences_ RAGFS_GUARDED_BY(mutex_);
  int64_t epoch_is_new_until_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;
  int64_t missed_writes_until_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;
  int64_t foreign_user_until_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;
  bool log_is_lost_ RAGFS_GUARDED_BY(mutex_) = false;
  Problems problems_ RAGFS_GUARDED_BY(mutex_);
  // The status that was last passed to CoordinatorOptions::on_change. It also stores the counters, such as `polls` and
  // `gaps`, which are always up to date.
  CoordinationStatus reported_ RAGFS_GUARDED_BY(mutex_);
  bool reporting_ RAGFS_GUARDED_BY(mutex_) = false;
};

}  // namespace ragfs

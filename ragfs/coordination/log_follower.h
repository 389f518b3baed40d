// LogFollower: a node's view of the current log, and the leases that say whether reads may rely on that view.
//
// Every request to the log passes through exchange(), which applies the reply and thereby renews the read lease. The
// follower never decides when to renew a lease; LeaseRenewer does. Times named `_ns` are those of the options' clock.
// Thread safety: all methods may be called concurrently. No mutex is held during a request.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <string>

#include "ragfs/base/sync.h"
#include "ragfs/coordination/coordinator.h"
#include "ragfs/coordination/deferred_wait.h"
#include "ragfs/coordination/outside_change_history.h"
#include "ragfs/coordination/rules.h"

namespace ragfs {

// This node's use of one epoch. A running write keeps its session, and thereby its presence lock.
struct LogSession {
  explicit LogSession(LogGrant granted);

  const LogGrant grant;  // the one that started the session; later grants only update epoch_lease_until_ns
  const bool is_ring;
  std::atomic<int64_t> epoch_lease_until_ns;
  // The Deadline at which foreign nodes have stopped serving hits; -1 until the lock `writing` is taken.
  // 0 if no foreign node was caching. Unlike the other times, it is on the clock of Deadline.
  std::atomic<int64_t> writable_at_ns{-1};
};

// Whether a request may have failed only because its caller's deadline has passed or its caller was interrupted.
bool caller_gave_up(Deadline deadline);

class LogFollower {
 public:
  static constexpr int64_t kRequestTimeoutMs = 1'000;

  // `options` must outlive the follower.
  explicit LogFollower(const CoordinatorOptions& options);

  // --- Reads ---

  const LogView& view() const { return view_; }
  // Whether all leases cover the present. The view may move to another epoch afterwards. That is safe, because its new
  // floor then rejects every entry whose fill began before this call.
  bool is_current() const noexcept {
    if (!was_read_.load(std::memory_order_relaxed)) was_read_.store(true, std::memory_order_relaxed);
    return is_before(current_until_ns_) && is_at_head();
  }
  // Whether is_current() lacks only a poll of a ring, and one short enough for an event loop.
  bool is_just_behind_ring() const noexcept;
  // Whether it is time for a poll that would expire an overdue intent.
  bool needs_expiry_poll() const noexcept { return !is_before(expiry_poll_ns_); }
  // Whether all leases cover a read that started at `start_ns`.
  bool covers(int64_t start_ns) const;
  // Whether such a read needs no poll.
  bool is_synchronized(int64_t start_ns) const;
  // Whether the mode is `revalidate`. Readers then leave all retries to the background thread.
  bool is_blocked() const { return blocked_.load(); }
  // Whether is_current() has been called since the last call of this method.
  bool take_was_read() { return was_read_.exchange(false, std::memory_order_relaxed); }

  // --- The epoch lease ---

  // nullptr before the first grant.
  std::shared_ptr<LogSession> session() const;
  // Renews the current session, or starts a new one with an empty view.
  std::shared_ptr<LogSession> adopt(LogGrant grant);
  void note_source_failure(const Error& error);
  // The current epoch if its log is lost for good, and otherwise 0.
  uint64_t lost_epoch() const;
  // Whether the source or the log has failed, so that the record may have changed or may be readable again.
  bool needs_epoch_record() const;
  // Whether mutations that were announced in the previous epoch may still be running.
  bool is_epoch_new() const;
  // As the method of Coordinator.
  bool may_have_missed_write(int64_t age_ns) const;

  // --- The log ---

  // Returns a new ID for an entry.
  uint64_t next_id();
  // Appends `entry` unless it is nullptr, and applies the reply if `session` is still current. The session must have a
  // log. Waits at most `ring_timeout_ms` for a ring, and kRequestTimeoutMs for Redis. Errors: the log's.
  Result<LogReply> exchange(const LogSession& session, const LogEntry* entry, int64_t ring_timeout_ms,
                            Deadline deadline);
  // An exchange() that appends nothing.
  Result<LogReply> poll(const LogSession& session, int64_t ring_timeout_ms, Deadline deadline) {
    return exchange(session, nullptr, ring_timeout_ms, deadline);
  }
  // As the methods of LogView.
  void begin_overlap_check(uint64_t intent_id, std::vector<ObjectId> covering);
  bool end_overlap_check(uint64_t intent_id);
  // Calls `visit(id, objects)`, which must not block, for each open intent in the view. Returns false instead if
  // `session` is no longer current.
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
  OutsideChangeHistory& outside_changes() { return outside_changes_; }
  bool has_unannounced_writes() const noexcept { return has_unannounced_writes_.load(std::memory_order_relaxed); }
  bool has_presence_lease(int64_t at_ns) const;
  void renew_presence_lease(const LogSession& session);
  // No read is covered until raise_floor() has been called afterwards.
  // For `outside_change`, that raises the floors of all nodes.
  void require_new_floor(FloorCause cause);
  bool needs_new_floor() const;
  // As the method of Coordinator.
  void defer_outside_change(std::vector<ObjectId> covering, Stamp stamp);
  // Appends a mark and raises the floor to it. Returns false if the log failed.
  bool raise_floor(const LogSession& session, int64_t ring_timeout_ms, Deadline deadline);
  void require_revalidation(std::span<const ObjectId> objects, int64_t ring_timeout_ms);
  void set_unwatched(std::string reason, Deadline until, StartupPhase startup);
  Deadline unwatched_until() const noexcept { return unwatched_until_; }
  // Clears the reason if that time has passed.
  void expire_unwatched();

  // --- Status ---

  CoordinationStatus status() const;
  // Calls the options' on_change if the mode or the reason has changed; those calls never overlap.
  // Also calls on_floor_rise.
  void report_change();
  void abandon_in_child() noexcept;

 private:
  // Why every hit is revalidated. An empty string means that the cause does not apply.
  struct Problems {
    std::string unwatched;
    std::string source;  // the epoch lease has lapsed and cannot be renewed
    std::string grant;   // the epoch has no log that this node can use
    std::string log;
    std::string presence;
    StartupPhase unwatched_startup = StartupPhase::none;
    StartupPhase grant_startup = StartupPhase::none;
    const std::string& first() const;
    StartupPhase startup_of_first() const;
  };

  // See defer_outside_change().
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
  // Call before the view loses track of its open intents.
  void abandon_open_intents() RAGFS_REQUIRES(mutex_);
  void request_floor(FloorCause cause) RAGFS_REQUIRES(mutex_);
  // The view must include the reply to a request that was sent at `sent_ns`.
  void judge_differences(int64_t sent_ns) RAGFS_REQUIRES(mutex_);
  void count_floor_rise(FloorCause cause) RAGFS_REQUIRES(mutex_);
  void report_floor_rises();
  // Returns whether the mark has taken effect in the current view.
  bool append_mark(const LogSession& session, std::vector<ObjectId> objects, bool raises_floor, int64_t ring_timeout_ms,
                   Deadline deadline);
  void note_log_failure(const LogSession& session, const Error& error);
  int64_t read_lease_until_ns() const RAGFS_REQUIRES(mutex_);
  int64_t other_leases_until_ns() const RAGFS_REQUIRES(mutex_);
  bool has_read_lease(int64_t start_ns) const RAGFS_REQUIRES(mutex_);
  CoordinationStatus current_status() const RAGFS_REQUIRES(mutex_);
  void set_problem(std::string& problem, std::string text) RAGFS_REQUIRES(mutex_);
  // Updates the atomics that readers use. Must follow every change of a lease or a problem.
  void publish() RAGFS_REQUIRES(mutex_);

  const CoordinatorOptions& options_;
  const Clock& clock_;
  std::atomic<int64_t> current_until_ns_{INT64_MIN};
  std::atomic<int64_t> expiry_poll_ns_{INT64_MAX};
  std::atomic<const std::atomic<uint64_t>*> shared_head_{nullptr};
  mutable std::atomic<bool> was_read_{false};
  std::atomic<bool> blocked_{true};
  LogView view_;  // changed under mutex_
  std::atomic<uint64_t> id_sequence_;
  std::atomic<bool> status_changed_{false};
  std::atomic<bool> floor_has_risen_{false};
  std::atomic<bool> has_unannounced_writes_{false};
  std::atomic<Deadline> unwatched_until_{Deadline::never()};  // written under mutex_
  UnknownOutcomes unknown_outcomes_{clock_};
  OutsideChangeHistory outside_changes_{clock_};
  DeferredWait deferred_wait_;

  mutable Mutex mutex_;
  std::shared_ptr<LogSession> session_ RAGFS_GUARDED_BY(mutex_);
  // Recent rings stay mapped, because a thread in is_current() may still hold the address of their head.
  std::deque<std::shared_ptr<InvalidationLog>> recent_rings_ RAGFS_GUARDED_BY(mutex_);
  int64_t synchronized_at_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;  // when the last answered request was sent
  int64_t presence_until_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;
  // These count the requests for a new floor, and those that are satisfied. No read is covered while they differ.
  // A mark satisfies only the requests for a new floor that were made before it was sent.
  uint64_t floors_required_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t floors_raised_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t outside_change_request_ RAGFS_GUARDED_BY(mutex_) = 0;         // floors_required_ after the last such cause
  FloorCause floor_cause_ RAGFS_GUARDED_BY(mutex_) = FloorCause::start;  // of the first request that is not satisfied
  FloorRises unreported_rises_ RAGFS_GUARDED_BY(mutex_) = {};
  std::vector<Difference> differences_ RAGFS_GUARDED_BY(mutex_);
  int64_t epoch_is_new_until_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;
  int64_t missed_writes_until_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;
  int64_t foreign_user_until_ns_ RAGFS_GUARDED_BY(mutex_) = INT64_MIN;
  bool log_is_lost_ RAGFS_GUARDED_BY(mutex_) = false;
  Problems problems_ RAGFS_GUARDED_BY(mutex_);
  CoordinationStatus reported_ RAGFS_GUARDED_BY(mutex_);  // the last reported mode and reason; the current counters
  bool reporting_ RAGFS_GUARDED_BY(mutex_) = false;
};

}  // namespace ragfs

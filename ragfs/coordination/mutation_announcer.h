// MutationAnnouncer: the writer's side of the protocol. It appends intents and commits, and waits for readers' leases.
//
// A write may be acknowledged once every node that can still serve hits has seen its intent or its commit. Readers of a
// ring see an entry at once, and readers of Redis within one read lease. Readers in another epoch are excluded by the
// epoch lease, and readers of another log on this host by the presence lock.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <memory>
#include <span>
#include <unordered_map>
#include <vector>

#include "ragfs/coordination/epoch_tracker.h"

namespace ragfs {

struct Coordinator::Intent::State {
  ~State() { end_overlap_check(); }
  // Returns whether the intent had an overlap check, which found nothing.
  bool end_overlap_check();

  std::shared_ptr<LogSession> session;  // in which the intent was appended
  LogEntry entry;
  std::vector<ObjectId> covering;          // see Coordinator::begin()
  bool is_lock = false;                    // it has an IntentLock, which uses the next two
  LogReply reply;                          // to the intent, or to a later poll
  int64_t sent_ns = 0;                     // of the intent, on boot_clock()
  Deadline seen_by_all;                    // one read lease after the reply to the intent
  LogFollower* overlap_checker = nullptr;  // nullptr if nothing is written through
};

class MutationAnnouncer {
 public:
  using IntentState = Coordinator::Intent::State;

  // The arguments must outlive the announcer.
  MutationAnnouncer(const CoordinatorOptions& options, LogFollower& follower, EpochTracker& epochs);

  // As the methods of Coordinator.
  Result<std::unique_ptr<IntentState>> begin(std::vector<ObjectId> objects, std::vector<ObjectId> covering,
                                             Deadline deadline);
  Result<Coordinator::Committed> commit(IntentState& intent, std::span<const ObjectId> discovered,
                                        int64_t may_land_for_ms, Deadline deadline);
  void invalidate(std::vector<ObjectId> objects, Deadline deadline);

  // --- For IntentLock ---

  LogFollower& follower() const { return follower_; }
  // These append the intent with a new ID: in the current epoch, and in the intent's own. Errors: as begin().
  Result<void> announce(IntentState& intent, Deadline deadline);
  Result<void> append_intent(IntentState& intent, Deadline deadline);
  // Like EpochTracker::session_for_write() for the present, but retries until the deadline.
  Result<std::shared_ptr<LogSession>> confirm_session(Deadline deadline) { return wait_for_session(nullptr, deadline); }
  // Appends a few objects. If they do not fit, the root's subtree replaces the previous ones.
  void add_objects(std::vector<ObjectId>& objects, std::span<const ObjectId> added) const;
  // The time since the first call for this intent.
  int64_t ms_since_first_seen(uint64_t intent_id);

 private:
  struct Appended {
    Coordinator::Committed committed;
    // commit() waits until then. Every reader has then seen the open intent or the commit, or has lost its lease.
    Deadline seen_by_all = Deadline::at_ns(0);
  };

  // Replaces more than kMaxLogObjects objects by the root's subtree.
  void limit_objects(std::vector<ObjectId>& objects) const;
  void add_discovered(IntentState& intent, std::span<const ObjectId> discovered) const;
  // Like confirm_session(), after the log of `failed` has returned an error.
  Result<std::shared_ptr<LogSession>> recover_session(const LogSession& failed, Deadline deadline) {
    return wait_for_session(&failed, deadline);
  }
  Result<std::shared_ptr<LogSession>> wait_for_session(const LogSession* failed, Deadline deadline);
  // Appends the commit in `session`, then checks the epoch. If the session has changed, updates `session` and repeats
  // the commit. Retries errors until the deadline.
  Result<Appended> commit_in_current_epoch(IntentState& intent, std::shared_ptr<LogSession>& session,
                                           int64_t may_land_for_ms, Deadline deadline);
  Result<Appended> append_commit(IntentState& intent, const LogSession& session, int64_t may_land_for_ms,
                                 Deadline deadline);

  const CoordinatorOptions& options_;
  LogFollower& follower_;
  EpochTracker& epochs_;
  Mutex mutex_;
  std::unordered_map<uint64_t, int64_t> first_seen_ns_ RAGFS_GUARDED_BY(mutex_);  // by intent; bounded
};

}  // namespace ragfs

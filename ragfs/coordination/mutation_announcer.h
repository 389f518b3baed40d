// MutationAnnouncer: the writer's side of the protocol. It appends intents and commits, and waits for readers' leases.
//
// A write may report success once every node that can still serve hits has seen its intent or its commit. Readers of a
// ring see a log entry at once, and readers of Redis see it within one read lease. Readers that use another log never
// see the entry, so the writer waits until they can no longer serve hits. The epoch lease ensures this for readers in
// another epoch, and the presence locks ensure it for readers on this host.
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
  // Ends the search for other changes that overlap this write (LogView::begin_overlap_check()). Returns true if such a
  // search was running and has found no change.
  bool end_overlap_check();

  std::shared_ptr<LogSession> session;  // The epoch and the log in which the intent was appended.
  LogEntry entry;
  // The files whose new content the writer wants to cache, and the subtrees at and above them.
  std::vector<ObjectId> covering;
  bool is_lock = false;  // True if an IntentLock uses this intent. The lock needs `reply` and `sent_ns`.
  LogReply reply;        // The log's reply to the intent, or to a later poll.
  int64_t sent_ns = 0;   // When the intent was sent, on boot_clock().
  // The time from which no reader can serve a hit without having seen the intent. It is one read lease after the log's
  // reply to the intent.
  Deadline seen_by_all;
  // The follower that looks for other changes that overlap this write, or nullptr if the written content will not be
  // cached.
  LogFollower* overlap_checker = nullptr;
};

class MutationAnnouncer {
 public:
  using IntentState = Coordinator::Intent::State;

  // The arguments must outlive the announcer.
  MutationAnnouncer(const CoordinatorOptions& options, LogFollower& follower, EpochTracker& epochs);

  // begin() appends a mutation's intent. commit() appends its commit, and waits until no process can serve an older
  // cache entry. The Coordinator methods of the same names describe the arguments.
  Result<std::unique_ptr<IntentState>> begin(std::vector<ObjectId> objects, std::vector<ObjectId> covering,
                                             Deadline deadline);
  Result<Coordinator::Committed> commit(IntentState& intent, std::span<const ObjectId> discovered,
                                        int64_t may_land_for_ms, Deadline deadline);
  // Appends a commit of `objects` that has no intent, and waits for one read lease. Errors are ignored.
  void invalidate(std::vector<ObjectId> objects, Deadline deadline);

  // --- For IntentLock ---

  LogFollower& follower() const { return follower_; }
  // Both methods append the intent with a new ID. announce() first moves the intent to the current epoch's log, while
  // append_intent() uses the log that the intent already uses.
  // Errors: as begin().
  Result<void> announce(IntentState& intent, Deadline deadline);
  Result<void> append_intent(IntentState& intent, Deadline deadline);
  // Returns the state of the current epoch (the session), once it permits writes and has an epoch lease now. Unlike
  // EpochTracker::session_for_write(), it retries errors until the deadline.
  Result<std::shared_ptr<LogSession>> confirm_session(Deadline deadline) { return wait_for_session(nullptr, deadline); }
  // Appends `added`, which must be short, to `objects`. If the result would exceed kMaxLogObjects, the previous
  // contents of `objects` are first replaced by the object for the whole tree.
  void add_objects(std::vector<ObjectId>& objects, std::span<const ObjectId> added) const;
  // Returns the milliseconds since this method was first called with `intent_id`.
  int64_t ms_since_first_seen(uint64_t intent_id);

 private:
  struct Appended {
    Coordinator::Committed committed;
    // commit() waits until this time. By then, every reader has seen the open intent or the commit, or its read lease
    // has ended.
    Deadline seen_by_all = Deadline::at_ns(0);
  };

  // If there are more than kMaxLogObjects objects, replaces them all by the object for the whole tree.
  void limit_objects(std::vector<ObjectId>& objects) const;
  void add_discovered(IntentState& intent, std::span<const ObjectId> discovered) const;
  // Like confirm_session(), after the log of `failed` has returned an error.
  Result<std::shared_ptr<LogSession>> recover_session(const LogSession& failed, Deadline deadline) {
    return wait_for_session(&failed, deadline);
  }
  Result<std::shared_ptr<LogSession>> wait_for_session(const LogSession* failed, Deadline deadline);
  // Appends the commit in `session`, and then checks that this session is still the current one. If it is not, updates
  // `session` and appends the commit again. Retries errors until the deadline.
  Result<Appended> commit_in_current_epoch(IntentState& intent, std::shared_ptr<LogSession>& session,
                                           int64_t may_land_for_ms, Deadline deadline);
  Result<Appended> append_commit(IntentState& intent, const LogSession& session, int64_t may_land_for_ms,
                                 Deadline deadline);

  const CoordinatorOptions& options_;
  LogFollower& follower_;
  EpochTracker& epochs_;
  Mutex mutex_;
  // When this process first saw each intent, by the intent's ID. The size is limited.
  std::unordered_map<uint64_t, int64_t> first_seen_ns_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs

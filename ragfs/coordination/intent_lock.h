// IntentLock: uses a mutation's intent in the invalidation log as a lock between processes. It is for backends that
// cannot order concurrent mutations themselves.
//
// Every intent is a shared lock on its paths, which costs no additional request. A backend makes the lock exclusive for
// an operation that it cannot do atomically, such as a rename in S3. docs/internals/locks.md explains the protocol.
// The lock has these transitions:
//
//   from                         to                cause
//   shared, lost_shared          exclusive_in_log  make_exclusive() begins, unless a lost lock is required (require())
//   exclusive_in_log             exclusive         make_exclusive() has the lock, and finds no writer with another log
//   shared                       lost_shared       a renewal is missed, the epoch changes, or a wait times out
//   exclusive_in_log, exclusive  lost_exclusive    the same causes as in the previous row
//   lost_shared, lost_exclusive  shared            confirm() takes the lock again, unless require() was called
//
// The first state is `shared`. Only enter() changes the state.
//
// Thread safety: belongs to the thread of the mutation.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "ragfs/coordination/coordinator.h"

namespace ragfs {

class MutationAnnouncer;

// The objects (hashes) that identify the locked paths in the log.
struct LockedObjects {
  std::vector<ObjectId> subtrees;   // The ID of the subtree at each locked path.
  std::vector<ObjectId> enclosing;  // The IDs of the subtrees at and above the locked paths.
  // The IDs of the file and the listing at each locked path. A mutation below a locked path also names that path's
  // listing, so these IDs also detect such a mutation.
  std::vector<ObjectId> entries;
  bool only_lock_files = false;  // True if all paths are the lock files of path locks.
};

// Which writers have to wait for an exclusive lock.
enum class Excluded : uint8_t {
  all_writers,
  some_writers,  // Other writers may use another log, or none, and then do not see the lock.
};

class IntentLock {
 public:
  // Other processes ignore an intent once they have seen it open for this long. A holder that has died therefore blocks
  // them for at most this time.
  static constexpr int64_t kExpiryMs = kIntentLockExpiryMs;
  // After a backend call with an unknown outcome, a second intent keeps the paths uncached for a while. That intent
  // includes this special ID, which tells other mutations not to treat the intent as a lock.
  static constexpr ObjectId kLateCallObject = 2;

  // If a request of a finished mutation may still reach the backend, the mutation's lock stays in the log until it
  // expires (keep_until_expiry()). `Kept` says whether the lock stays, and in which mode. `as_held` means exclusive if
  // the lock has ever been exclusive, and otherwise shared. The values are ordered from the weakest to the strongest.
  enum class Kept : uint8_t { no, shared, as_held, exclusive };
  // A lock stays in the log after its mutation if a request may still reach the backend. A log in shared memory (a
  // ring) would lose that lock when its last process exits, so somebody must wait until the lock expires. `Wait` says
  // who waits. With `by_caller`, the mutation returns only after the expiry.
  enum class Wait : uint8_t {
    by_caller,
    // The mutation returns at once, without waiting for the expiry of the lock that it leaves in the log. Instead, its
    // process waits for that expiry before it exits, and every process that has seen the lock waits before it writes in
    // another epoch (deferred_wait.h). Use this only if all writers of the backend are expected to use the same log.
    deferred,
  };

  // Makes a lock from `intent`, which must already be announced. The caller must still call acquire(). Use
  // Coordinator::lock_of() to create an IntentLock.
  IntentLock(MutationAnnouncer& announcer, Coordinator::Intent::State& intent, LockedObjects objects);
  // The destructor must run before the intent is committed. It is the commit that releases the lock.
  ~IntentLock();
  IntentLock(const IntentLock&) = delete;
  IntentLock& operator=(const IntentLock&) = delete;

  // Waits until no other process has an exclusive lock at or above the paths.
  // Errors: lock_conflict at the deadline, or after 30 s; the errors of Coordinator::begin().
  Result<void> acquire(Deadline deadline);
  // Makes the lock exclusive: waits for all other mutations at or below the paths, and makes new mutations wait. The
  // shared lock may be released during this call.
  // Errors: those of renew() and acquire().
  Result<Excluded> make_exclusive(Deadline deadline);
  bool is_exclusive() const { return state_ == State::exclusive; }
  // Makes the lock "required": the mutation depends on what it has read under the lock, so it must stop if the lock is
  // lost.
  void require() { on_loss_ = OnLoss::stop; }

  // Renews the lock if that is due. Must be called at least once a second.
  // Errors: lock_conflict if the lock is lost and require() was called.
  Result<void> renew();
  // Must be called before each request that changes data. If the lock was lost, takes it again, unless require() was
  // called.
  // Errors: those of renew() and acquire().
  Result<void> confirm(Deadline deadline);
  // Call this if a request may still be in transit. The lock is then "kept": it stays in the log for kExpiryMs after
  // the mutation has ended, so that the late request cannot undo a later mutation.
  void keep_until_expiry(Kept how = Kept::as_held) { kept_ = std::max(kept_, how); }
  // Call this after keep_until_expiry() if the late request is conditional, and takes effect only while the backend is
  // in one state, such as a key with a certain ETag. `state` is a hash of that state. Until the kept lock expires,
  // other mutations wait before they bring the backend back into that state.
  void forbid(uint64_t state);
  // Makes guard_late_requests() treat Wait::deferred as Wait::by_caller: unless the log is in Redis, the mutation then
  // returns only after the lock that it leaves in the log has expired. Call this after keep_until_expiry() if the
  // backend may ignore the condition of a request, such as If-Match.
  void refuse_deferred_wait() { backend_wait_ = Wait::by_caller; }
  // Whether the backend must not be brought into `state` now, because a delayed request of another mutation could then
  // take effect. That is the case from the end of a mutation that has called forbid(state) until the expiry of the lock
  // that it has left in the log. Sends no request.
  bool is_forbidden(uint64_t state) const;
  // Waits until is_forbidden(state) is false. Must be called before a request that could bring the backend back into
  // `state`.
  // Errors: lock_conflict at the deadline; those of renew().
  Result<void> wait_until_allowed(uint64_t state, Deadline deadline);
  // Must be called once, after the mutation's last request. If one of its requests may still reach the backend
  // (keep_until_expiry() was called), appends an intent that keeps the paths locked until it expires. Returns the
  // earliest time at which the mutation may report success. If a later writer might not see that lock, this time is the
  // lock's expiry; otherwise it is in the past.
  Deadline guard_late_requests(Wait wait);

 private:
  enum class State : uint8_t {
    shared,
    exclusive_in_log,  // The intent is exclusive, but other writers are not yet known to be excluded.
    exclusive,
    lost_shared,
    lost_exclusive,  // An exclusive lock was lost. make_exclusive() does not take it again from this state.
  };
  enum class OnLoss : uint8_t { take_again, stop };

  bool may_enter(State next) const;
  void enter(State next);
  // Moves to the matching lost state. Does nothing if the lock is already lost.
  void lose();
  bool is_lost() const { return state_ == State::lost_shared || state_ == State::lost_exclusive; }
  bool has_exclusive_intent() const { return state_ == State::exclusive_in_log || state_ == State::exclusive; }
  // Whether every writer of the backend uses log().
  bool has_common_log() const;
  // The log in which this intent serves as a lock, or nullptr if there is no such log.
  InvalidationLog* log() const;
  // Sends one request to log(), and returns the reply. The request appends `entry` unless it is nullptr.
  Result<LogReply> exchange(const LogEntry* entry) const;
  Result<LogReply> poll_log() const { return exchange(nullptr); }
  // If the epoch has no invalidation log, appends the intent to LogGrant::lock_log instead. If that append fails, the
  // mutation continues without a lock.
  void append_to_lock_log();
  // Commits the intent `id`. Returns whether it was still open.
  bool close(uint64_t id) const;
  // Appends the intent again with a new ID, in the current epoch.
  Result<void> reopen(Deadline deadline);
  // Calls `visit(id, objects)` for each open intent, and returns true. The intents are at least as recent as the log's
  // last reply to this lock. If the epoch has changed, returns false without a call.
  template <typename Visit>
  bool visit_open_intents(const Visit& visit) const;
  // Returns the IDs of the unexpired intents of other mutations that name any of `objects`, which must be sorted. The
  // result is at least as recent as the log's last reply to this lock. Returns nullopt if the epoch has changed.
  std::optional<std::vector<uint64_t>> holders_of(const std::vector<ObjectId>& objects) const;
  // Pauses, and then polls the log. Returns false if the log has failed.
  bool poll(int attempt);
  // Returns the IDs of the conflicting intents for which this mutation must close its own intent and wait. Returns
  // nullopt if the log has failed or the epoch has changed.
  std::optional<std::vector<uint64_t>> find_blockers(Deadline deadline);
  void wait_for(const std::vector<uint64_t>& blockers, Deadline deadline);
  // Waits until this node has an epoch lease. While the epoch record cannot be read, it keeps renewing the IntentLock.
  // require() must have been called before.
  // Errors: lock_conflict at the deadline, or after 30 s.
  Result<void> wait_for_epoch_lease(Deadline deadline);
  // A finished mutation leaves its lock in the log if one of its requests may still reach the backend, but the log of a
  // new epoch lacks that lock. If such locks of an earlier epoch have not expired yet, this method releases our lock,
  // waits for their expiry, and appends our intent again.
  // Errors: as acquire().
  Result<void> finish_deferred_wait(Deadline deadline);
  // Whether Wait::deferred is safe now. The mutation has just left its lock in a log in shared memory, because one of
  // its requests may still reach the backend. If the result is true, the mutation may return before that lock expires.
  bool can_defer_wait() const;
  int64_t age_ms() const;

  MutationAnnouncer& announcer_;
  Coordinator::Intent::State& intent_;
  // The IDs of the files, listings and subtrees that the mutation changes. A shared lock's intent names only these.
  const std::vector<ObjectId> changed_;
  // The IDs that the intent names in addition to changed_ while the lock is exclusive.
  const std::vector<ObjectId> exclusive_;
  // The sorted IDs that stand for exclusive locks on our paths and on their ancestors. If another intent has one of
  // these IDs, this lock must wait.
  const std::vector<ObjectId> blocking_;
  // The sorted IDs by which we recognize a mutation that overlaps our paths: its intent has at least one of them.
  std::vector<ObjectId> overlapping_;
  const bool only_lock_files_;
  State state_ = State::shared;
  // True if the lock has ever been exclusive. state_ does not show that, because confirm() takes a lost exclusive lock
  // again as a shared lock.
  bool has_been_exclusive_ = false;
  OnLoss on_loss_ = OnLoss::take_again;
  Kept kept_ = Kept::no;
  // The backend states in which a delayed request of this mutation could take effect (forbid()), as one ID each, up to
  // a limit. If the mutation leaves a shared lock in the log, that lock's intent names these IDs in addition to
  // changed_, so that other mutations avoid these states.
  std::vector<ObjectId> forbidden_;
  // The kind of wait that the backend permits. refuse_deferred_wait() sets it to Wait::by_caller.
  Wait backend_wait_ = Wait::deferred;
};

}  // namespace ragfs

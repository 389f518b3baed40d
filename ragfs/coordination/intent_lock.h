// IntentLock: uses the intent of a mutation as a lock between processes, for a backend that cannot order them itself.
//
// Every intent is a shared lock of its paths, which costs no request. A backend makes it exclusive for an operation
// that is not atomic there, such as a rename in S3. docs/internals/s3-writes.md explains the protocol.
//
//   from                         to                cause
//   shared, lost_shared          exclusive_in_log  make_exclusive() begins; a lost lock must not be required
//   exclusive_in_log             exclusive         it has the lock, and finds no writer with another log
//   shared                       lost_shared       a missed renewal, a new epoch, or the deadline during a wait
//   exclusive_in_log, exclusive  lost_exclusive    the same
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

// The objects that identify the locked paths in the log.
struct LockedObjects {
  std::vector<ObjectId> subtrees;   // at the paths
  std::vector<ObjectId> enclosing;  // the subtrees at and above the paths
  std::vector<ObjectId> entries;    // the files and listings at the paths; a change below a path names its listing
  bool only_lock_files = false;     // all paths are files of path locks
};

// The writers that an exclusive lock keeps away.
enum class Excluded : uint8_t {
  all_writers,
  some_writers,  // the others use another log, or none
};

class IntentLock {
 public:
  // Other processes ignore an intent that they have seen open for this long, so a dead holder blocks nobody for longer.
  static constexpr int64_t kExpiryMs = kIntentLockExpiryMs;
  // Marks the intent that stands for a call with an unknown outcome. Such an intent is not a lock.
  static constexpr ObjectId kLateCallObject = 2;

  // How the lock outlasts its mutation, from the weakest to the strongest.
  enum class Kept : uint8_t { no, shared, as_held, exclusive };
  // Who waits for the expiry of a lock that is kept in a ring.
  enum class Wait : uint8_t {
    by_caller,
    deferred,  // only if the ring is lost (deferred_wait.h); for a backend whose writers are all expected to use it
  };

  // See Coordinator::lock_of().
  IntentLock(MutationAnnouncer& announcer, Coordinator::Intent::State& intent, LockedObjects objects);
  // Must run before the intent is committed, which releases the lock.
  ~IntentLock();
  IntentLock(const IntentLock&) = delete;
  IntentLock& operator=(const IntentLock&) = delete;

  // Waits until no other process has an exclusive lock at or above the paths.
  // Errors: lock_conflict at the deadline, or after 30 s; those of Coordinator::begin().
  Result<void> acquire(Deadline deadline);
  // Also waits for all other mutations at or below the paths, and keeps new ones waiting. The shared lock may be
  // released meanwhile. Errors: those of renew() and acquire().
  Result<Excluded> make_exclusive(Deadline deadline);
  bool is_exclusive() const { return state_ == State::exclusive; }
  // Declares that the mutation depends on what it has read under the lock, so that it must stop if the lock is lost.
  void require() { on_loss_ = OnLoss::stop; }

  // Must be called at least once a second. Errors: lock_conflict if a required lock is lost.
  Result<void> renew();
  // Must be called before each request that changes data. Takes a lost lock again, unless it is required.
  // Errors: those of renew() and acquire().
  Result<void> confirm(Deadline deadline);
  // For a request that may still be in transit: the lock outlasts the mutation by kExpiryMs.
  void keep_until_expiry(Kept how = Kept::as_held) { kept_ = std::max(kept_, how); }
  // Follows keep_until_expiry() for a request that applies only in one state of the backend, which `state` identifies.
  void forbid(uint64_t state);
  // Follows keep_until_expiry() if the backend may ignore the conditions of requests.
  void refuse_deferred_wait() { backend_wait_ = Wait::by_caller; }
  // Whether the kept lock of another mutation forbids `state`. Sends no request.
  bool is_forbidden(uint64_t state) const;
  // Must precede a request that could restore `state`. Errors: lock_conflict at the deadline; those of renew().
  Result<void> wait_until_allowed(uint64_t state, Deadline deadline);
  // Must be called once, after the last request. Leaves the lock that keep_until_expiry() has asked for. Returns the
  // time from which the mutation may be acknowledged. That is the lock's expiry if a later writer could miss the lock.
  Deadline guard_late_requests(Wait wait);

 private:
  enum class State : uint8_t {
    shared,
    exclusive_in_log,  // the intent is exclusive, but other writers are not known to be excluded
    exclusive,
    lost_shared,
    lost_exclusive,  // make_exclusive() does not take it again
  };
  enum class OnLoss : uint8_t { take_again, stop };

  bool may_enter(State next) const;
  void enter(State next);
  // Does nothing if the lock is already lost.
  void lose();
  bool is_lost() const { return state_ == State::lost_shared || state_ == State::lost_exclusive; }
  bool has_exclusive_intent() const { return state_ == State::exclusive_in_log || state_ == State::exclusive; }
  // Whether every writer of the backend uses log().
  bool has_common_log() const;
  // The log in which the intent is a lock, or nullptr.
  InvalidationLog* log() const;
  // Appends `entry` unless it is nullptr.
  Result<LogReply> exchange(const LogEntry* entry) const;
  Result<LogReply> poll_log() const { return exchange(nullptr); }
  // Appends the intent to LogGrant::lock_log, if the epoch has no other log. After a failure, the mutation has no lock.
  void append_to_lock_log();
  // Commits the intent `id`. Returns whether it was still open.
  bool close(uint64_t id) const;
  // Appends the intent again with a new ID, in the current epoch.
  Result<void> reopen(Deadline deadline);
  // Calls `visit(id, objects)` for each open intent, as of the last reply or later. Returns false instead if the epoch
  // has changed.
  template <typename Visit>
  bool visit_open_intents(const Visit& visit) const;
  // Returns the unexpired intents of other mutations that name one of `objects`, as of the last reply or later.
  // Returns nullopt if the epoch has changed.
  std::optional<std::vector<uint64_t>> holders_of(const std::vector<ObjectId>& objects) const;
  // Pauses, and then polls the log. Returns false if the log has failed.
  bool poll(int attempt);
  // Returns the intents for which this mutation must give way, or nullopt if the log cannot tell.
  std::optional<std::vector<uint64_t>> find_blockers(Deadline deadline);
  void wait_for(const std::vector<uint64_t>& blockers, Deadline deadline);
  // Renews the required lock while the epoch record cannot be read.
  // Errors: lock_conflict at the deadline, or after 30 s.
  Result<void> wait_for_epoch_lease(Deadline deadline);
  // Waits, without the lock, for the late requests from an earlier epoch. Errors: as acquire().
  Result<void> finish_deferred_wait(Deadline deadline);
  // Whether the lock that has just been kept in a ring can replace the caller's wait.
  bool can_defer_wait() const;
  int64_t age_ms() const;

  MutationAnnouncer& announcer_;
  Coordinator::Intent::State& intent_;
  const std::vector<ObjectId> changed_;    // the objects of the intent while it is shared
  const std::vector<ObjectId> exclusive_;  // those that it has in addition while it is exclusive
  const std::vector<ObjectId> blocking_;   // sorted; named by the exclusive intents that cover this one
  std::vector<ObjectId> overlapping_;      // sorted; named by all intents that overlap this one
  const bool only_lock_files_;
  State state_ = State::shared;
  bool has_been_exclusive_ = false;  // a lost lock is taken again as a shared one
  OnLoss on_loss_ = OnLoss::take_again;
  Kept kept_ = Kept::no;
  std::vector<ObjectId> forbidden_;     // the further objects of the kept intent; bounded
  Wait backend_wait_ = Wait::deferred;  // the most that the backend allows
};

}  // namespace ragfs

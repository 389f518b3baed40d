// LockManager: the path locks of one Instance: lock sets, handoffs, and the automatic lock of each mutation.
//
// An exact lock covers one path. A tree lock covers a path and everything below it. Each lock has an owner: an ID that
// is generated for an acquisition and is not tied to a thread. Two locks conflict if their owners differ and some path
// is covered by both. The requests of one call are granted together or not at all.
//
// A lock set is a set of locks that is held across calls, until release(). A new lock set may join the owner of an
// existing one, so that the two do not conflict. A lock set is "lost" if its tokens (see below) expire and another
// process takes the locks. An "owned" LockSetRef gives full control of a lock set; a "borrowed" one only allows
// operations under it. OpenViking calls a lock set a "lease". That word remains in its key `lease_ref` and in its error
// messages.
//
// A handoff transfers a lock set to another thread or process without releasing its locks. The holder sends the
// receiver a LockHandoff, built from describe_for_handoff(), and calls hand_off(). The lock set is then "parked":
// locked, but not usable. The receiver calls adopt() and gets a new lock set with the same owner and locks. Only one
// adoption per handoff succeeds. Old OpenViking versions skip hand_off(), and their LockHandoff has no lease_ref. Such
// a handoff may adopt a lock set of this process that is not parked. The original lock set then stays usable beside the
// new one, and both must be released. From OpenViking 0.5.4 on, each lock set is a "holder" of its owner, and an
// adoption replaces exactly the holder that the handoff names. LockProtocol has the differences between the versions.
//
// An in-memory table excludes the other owners in this process. With a LockStore, a lock also needs a token: a value
// in a lock file or in Redis that names the owner and excludes other processes. A background thread renews the tokens,
// and waiters poll them. A "lock path" is the name of a lock's file (lock_names.h); with Redis it is the locked path.
// Bounds: kMaxLockSets, kMaxConflicts.
// Thread-safety: all methods may be called from any thread; no mutex is held across I/O. A child of fork() must not use
// or destroy the object.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <variant>
#include <vector>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/fs/lock_expiry.h"
#include "ragfs/locks/manager/lock_protocol.h"
#include "ragfs/locks/manager/lock_request.h"
#include "ragfs/locks/manager/lock_store.h"
#include "ragfs/locks/manager/lock_timeout.h"
#include "ragfs/locks/manager/lock_wait_stats.h"
#include "ragfs/locks/manager/owner_lock_table.h"

namespace ragfs {

// Identifies a lock set to its holder.
struct LockSetRef {
  std::string lease_ref;  // ID of the lock set; enough to run operations under it
  std::string owner_id;
  std::string ownership_ref;            // secret needed to release, refresh or hand off; "" in a borrowed reference
  std::vector<std::string> lock_paths;  // for each lock in `covered`, its lock file; with Redis, its path
  std::vector<LockRequest> covered;     // the locks of the lock set
};

struct LockReport {
  // The number of current lock sets, including those that wait for a new holder. The locks that single mutations take
  // are not counted.
  uint64_t active = 0;
  uint64_t waiting = 0;                 // callers that wait for a lock now
  uint64_t stale_removed = 0;           // expired tokens that this process has removed
  uint64_t conflicts_total = 0;         // acquisitions that failed because of a conflict
  LatencySnapshot descendant_scans;     // the listings of subtrees in search of lock files
  std::vector<LockConflict> conflicts;  // the most recent conflicts, at most kMaxConflicts
};

class LockManager {
 public:
  static constexpr size_t kMaxLockSets = 65'536;
  static constexpr size_t kMaxConflicts = 256;

  // Called with the locks of each new lock set, while no mutex is held. Returns the CacheRefresh (lock_store.h) that
  // revalidates the cached copies of the locked files. That refresh runs before the caller receives the lock set.
  // It ends with the release of each lock, or with hand_off(), because an adoption gets a refresh of its own.
  using LockSetObserver = std::function<CacheRefresh(const std::vector<LockRequest>&)>;

  // `store` must outlive the object; with nullptr, other processes are not excluded. Tokens expire after `expire_ms`.
  // `started_ns` is the wall clock time at which this process started, or 0. If a conflicting token was last renewed
  // before that time, its holder may have been killed, so an acquisition waits for it beyond its timeout
  // (lock_timeout.h). 0 disables this longer wait.
  explicit LockManager(int64_t expire_ms, LockStore* store = nullptr, LockSetObserver on_lock_set = {},
                       int64_t started_ns = 0, LockProtocol rules = {})
      : expire_ms_(expire_ms),
        started_ns_(started_ns),
        rules_(rules),
        store_(store),
        on_lock_set_(std::move(on_lock_set)) {}
  // Releases all lock sets, but spends at most 3 s on that; tokens that are not removed by then expire. The tokens of
  // lock sets that have been handed off are never removed here, so that another process can still take them over.
  ~LockManager();
  LockManager(const LockManager&) = delete;
  LockManager& operator=(const LockManager&) = delete;

  const LockProtocol& rules() const { return rules_; }

  // Takes the locks and returns a new lock set. Waits up to `timeout_ms` for conflicting locks. After a restart, it may
  // wait longer, until the tokens of a killed process have expired (lock_timeout.h).
  // `owner_lock_set` is the lease_ref of a lock set to join, "" for a new owner.
  // Errors: lock_conflict `lock acquire timed out after Nms`; invalid_argument; would_block past kMaxLockSets.
  // After a timeout, `conflicting_owner` receives the owner of the lock that has blocked the last attempt, or "".
  Result<LockSetRef> acquire(std::vector<LockRequest> requests, int64_t timeout_ms, std::string_view owner_lock_set,
                             const LockCaller& caller = {}, std::string* conflicting_owner = nullptr);
  // try_acquire() makes one attempt of acquire(), and returns the new lock set or the conflict. It does not count a
  // conflict in the LockReport, because the caller will retry.
  using Attempted = std::variant<LockSetRef, LockConflict>;
  Result<Attempted> try_acquire(const std::vector<LockRequest>& requests, std::string_view owner_lock_set,
                                const LockCaller& caller = {});
  // Whether another owner in this process holds a conflicting lock.
  bool has_local_conflict(const std::vector<LockRequest>& requests, std::string_view owner_lock_set,
                          const LockCaller& caller = {});
  // Counts a conflict and returns the error for a caller that stops retrying try_acquire().
  Error report_timeout(LockConflict conflict, int64_t waited_ms, const LockCaller& caller);

  // Exists while a caller waits for another owner's lock, so that the wait appears in report() and wait_stats().
  // Callers that retry try_acquire() create one themselves. `manager` must outlive it.
  class Waiting {
   public:
    Waiting(LockManager& manager, const LockCaller& caller);
    ~Waiting();
    Waiting(const Waiting&) = delete;
    Waiting& operator=(const Waiting&) = delete;

   private:
    LockManager& manager_;
    const std::string account_id_;
    const LockWaitStats::Timer timer_;
  };

  // The locks of one operation. The destructor releases them, unless they belong to a lock set.
  class Hold {
   public:
    Hold() = default;
    Hold(LockManager* manager, std::string owner, std::vector<LockRequest> requests, bool of_lock_set = false)
        : manager_(manager), owner_(std::move(owner)), requests_(std::move(requests)), of_lock_set_(of_lock_set) {}
    Hold(Hold&& other) noexcept;
    Hold& operator=(Hold&&) = delete;
    ~Hold();

    // Returns a context like `ctx` that also tells the backend when these locks expire. The mutation must use the
    // returned context, which is valid until this Hold is moved or destroyed. Every call must pass the same `ctx`.
    const Context& bound(const Context& ctx);
    // Does the work of the destructor, which cannot report an error. Errors: unreleased_lock.h.
    Result<void> release();

   private:
    LockManager* manager_ = nullptr;
    std::string owner_;
    std::vector<LockRequest> requests_;
    bool of_lock_set_ = false;
    std::unique_ptr<LockExpiry> expiry_;
    std::unique_ptr<Context> bound_;
  };
  // Takes the locks for a new owner without creating a lock set. Waits like acquire().
  // Errors: lock_conflict; those of LockStore::acquire().
  Result<Hold> hold(std::vector<LockRequest> requests, int64_t timeout_ms, const LockCaller& caller = {},
                    std::string* conflicting_owner = nullptr);

  // The methods that take an `ownership_ref`, the holder's secret from LockSetRef, fail if it is wrong, or if the lock
  // set is unknown, handed off or being released. If there are holders, a lost lock set can only be released.
  // Errors: invalid_argument `owned lease capability does not match ref 'R'`.
  // A release also has the errors of unreleased_lock.h, after which the locks count as released.
  Result<void> release(std::string_view lease_ref, std::string_view ownership_ref);
  // Releases the locks whose lock paths are listed. The lock set keeps its other locks.
  Result<void> release_selected(std::string_view lease_ref, std::string_view ownership_ref,
                                const std::vector<std::string>& lock_paths);
  // Renews the lock set.
  Result<LockStatus> refresh(std::string_view lease_ref, std::string_view ownership_ref);
  // Returns the lock set's LockSetRef without the secret ownership_ref. Such a "borrowed" reference allows operations
  // under the lock set, but not its release.
  Result<LockSetRef> describe(std::string_view lease_ref, std::string_view ownership_ref);
  // Like describe(), for a caller that will pass the lock set to another holder and builds a LockHandoff from the
  // result. From this call on, another process may take over the locks, even before hand_off() is called.
  Result<LockSetRef> describe_for_handoff(std::string_view lease_ref, std::string_view ownership_ref);
  // Offers the lock set to a new holder ("parks" it). It keeps its locks, but cannot be used until adopt() takes it
  // over.
  Result<void> hand_off(std::string_view lease_ref, std::string_view ownership_ref);
  // Takes over a lock set that this or another process has handed off. The result has a new lease_ref and
  // ownership_ref. May wait until the token of another process is renewed or expires (adoption.h).
  // Errors: lock_conflict `handoff/adopt failed: ...`; invalid_argument if the handoff claims more than was locked.
  // From OpenViking 0.5.3 on, also fail_needing_recovery() (lock_protocol.h).
  Result<LockSetRef> adopt(const LockHandoff& handoff, const LockCaller& caller = {});
  // Releases a lock set that this process has handed off, and whose job will not run. Does nothing if the lock set is
  // unknown, as it is after an adoption. Errors: invalid_argument if it is not parked, or has another owner.
  Result<void> abandon(std::string_view lease_ref, std::string_view owner_id);

  // Checks that the lock set covers `requests` and that no other process has taken its locks.
  // Errors: internal `lock lease error: invalid lock request: ...` or `lock I/O error: ...`.
  Result<Hold> check_covers(std::string_view lease_ref, const std::vector<LockRequest>& requests);
  // Whether a usable lock set of this process covers `path`. Does no I/O.
  bool is_in_lock_set(std::string_view path);
  // Whether an exact lock of `path` would conflict. With `ignore_stale`, expired tokens do not count.
  Result<bool> is_locked(const std::string& path, bool ignore_stale = true);
  // Ends background renewal permanently. Afterwards a token is renewed only when its lock set is used. Idempotent.
  // Called at shutdown, for example by the Python client's close().
  void stop_renewal();
  // With `account_id`, reports only the lock sets, waits and conflicts of the callers with that account.
  LockReport report(std::optional<std::string_view> account_id = {});
  const LockWaitStats& wait_stats() const { return wait_stats_; }
  // Returns the locks of this process's lock sets. It omits lost ones, and those that single mutations take.
  std::vector<ListedLock> list();
  // Whether a LockStore shares the locks with other processes. If so, a waiter must poll to notice their releases.
  bool has_store() const { return store_ != nullptr; }

  // Returns a counter that increases whenever this process releases a lock. Callers that retry try_acquire() pass it to
  // wait_for_change() (python/async_locks.cc).
  uint64_t changes();
  // Waits until changes() differs from `seen`, or until the deadline. Both a release and wake() end the wait.
  void wait_for_change(uint64_t seen, Deadline deadline);
  void wake();

 private:
  // The states of a lock set, and the methods that change them. A "parked" lock set waits for a new holder to adopt it.
  // release():  usable -> releasing -> erased
  // hand_off(): usable -> parking -> parked; erased when its tokens are lost, or adopted by another process
  // abandon():  parked -> releasing -> erased
  // adopt():    parked -> adopting -> replaced by a new lock set, or parked again after an error
  enum class State : uint8_t { usable, releasing, parking, parked, adopting };
  struct LockSet {
    std::string owner_id;
    std::string ownership_ref;
    std::vector<LockRequest> requests;
    std::string account_id = {};
    State state = State::usable;
    // The IDs (LockHandoff::lease_ref) of the recent handoffs through which this lock set was taken over. While the
    // lock set is held, adopt() refuses those handoffs if they arrive again. Old OpenViking versions send handoffs
    // without an ID, which are recorded as "". If such a version takes over a lock set that is still in use, the
    // original lock set remains, and records the "" too.
    std::vector<std::string> adoptions;
    // Whether the locks of this lock set are in the in-memory table held_. They are taken out while the lock set waits
    // for a new holder, provided that its tokens alone exclude other owners. Another process may take over and release
    // such a lock set, after which its entries in held_ would cause false conflicts.
    bool in_table = true;
    int64_t opened_ns = Clock::system().monotonic_ns();
    CacheRefresh refresh = {};

    bool is_parked() const { return state == State::parked || state == State::adopting; }
    // Whether a thread is updating the tokens of this lock set. Only that thread may change `state`.
    bool is_busy() const { return state != State::usable && state != State::parked; }
  };

  // Removes the locks from held_ and wakes the waiters.
  void remove(const std::vector<LockRequest>& requests, std::string_view owner) RAGFS_REQUIRES(mutex_);
  // Adds the locks to held_ and creates their tokens. Waits up to `timeout_ms` for conflicting locks. Returns the
  // refresh that has run for them, which is empty unless is_observed().
  Result<CacheRefresh> obtain(std::vector<LockRequest>& requests, const std::string& owner, int64_t timeout_ms,
                              const LockCaller& caller = {}, std::string* conflicting_owner = nullptr);
  // Tries once, without waiting, to add the locks to held_ and create their tokens. After a success, `refresh` is as
  // the result of obtain().
  LockOutcome attempt(std::vector<LockRequest>& requests, const std::string& owner, CacheRefresh& refresh);
  // Whether the callback on_lock_set_ must be called for `requests`. It is called for lock sets, but not for the locks
  // that a single mutation takes.
  bool is_observed(const std::vector<LockRequest>& requests) const;
  // Whether the conflicting token may have been left by a process that was killed before this process started.
  bool may_be_orphan(const LockConflict& conflict) const;
  // The part of attempt() that follows LockStore::probe(): adds the locks to held_ and creates their tokens. store_
  // must not be null.
  LockOutcome take_tokens(const std::vector<LockRequest>& requests, const std::string& owner, CacheRefresh& refresh);
  // Repeats attempt() until it succeeds, fails with an error, times out or is interrupted. `outcome` is the conflict
  // that the first attempt has found, and `seen` is the value of changes_ before that attempt.
  // If several threads wait for the same lock of another process, only one of them polls it often: the thread that has
  // put the lock path into polled_. The others retry every 2 s, or as soon as that thread stops polling. If all of them
  // polled often, they would use up the connections that the rest of this process needs.
  LockOutcome retry_until(LockTimeout timeout, std::vector<LockRequest>& requests, const std::string& owner,
                          CacheRefresh& refresh, LockOutcome outcome, uint64_t seen);
  // If this thread is polling the lock path `polled`, removes that path from polled_, so that another waiting thread
  // takes over the polling.
  void stop_polling(std::optional<std::string>& polled) RAGFS_REQUIRES(mutex_);
  // The next three methods wait until the deadline, an interrupt, or the following event:
  // - wait_for_local_holders(): no lock in held_ conflicts with `requests` any more.
  // - wait_for_any_release(): a thread of this process has released a lock since changes_ had the value `seen`.
  // - wait_for_poller(): no thread polls `lock_path` any more.
  void wait_for_local_holders(const std::vector<LockRequest>& requests, std::string_view owner, Deadline deadline)
      RAGFS_REQUIRES(mutex_);
  void wait_for_any_release(uint64_t seen, Deadline deadline) RAGFS_REQUIRES(mutex_);
  void wait_for_poller(const std::string& lock_path, Deadline deadline) RAGFS_REQUIRES(mutex_);
  // Waits for one notification. Returns false after the deadline or an interrupt.
  bool wait_once(Deadline deadline) RAGFS_REQUIRES(mutex_);
  // Starts the renewal thread unless it is running or stopped. Errors: would_block.
  Result<void> start_renewal();
  Deadline next_renewal() const;
  Deadline renew_all();
  // Erases the lock sets that this process has handed off and whose tokens it no longer holds, normally because another
  // process has taken them over.
  Deadline erase_lost_handoffs();
  // Returns the ID (lease_ref) of the lock set in this process that `handoff` refers to, or "" if the tokens must be
  // taken over from the LockStore instead. Errors: as adopt().
  // Two different handoffs can name the same locks. That happens if job A had passed its lock set to job B, and
  // OpenViking runs both jobs again after a restart. As in OpenViking's own module, both jobs then get the locks: the
  // result for the second handoff is "", so that it gets a lock set of its own, which shares the tokens of the first.
  Result<std::string> find_handoff(const LockHandoff& handoff) RAGFS_REQUIRES(mutex_);
  // Takes over the lock set that `handoff` describes. The caller, adopt(), has ensured that no other thread is
  // processing the same `handoff`.
  Result<LockSetRef> adopt_once(const LockHandoff& handoff);
  // Takes over the lock set `lease_ref`, which this process itself has handed off, by replacing it with a new lock set.
  // `source` is a copy of the old lock set, whose state is State::adopting.
  Result<LockSetRef> adopt_local(const std::string& lease_ref, const LockSet& source, const LockHandoff& handoff);
  // Takes over the tokens that another process has handed off, and opens a lock set for them.
  Result<LockSetRef> adopt_remote(const LockHandoff& handoff);
  // Replaces the holder that `handoff` names by a new lock set, whichever process has that holder.
  Result<LockSetRef> adopt_holder(const LockHandoff& handoff);
  // Returns the owner ID of `owner_lock_set`, or the caller's, or a new one. Errors: invalid_argument; would_block.
  Result<std::string> owner_of(std::string_view owner_lock_set, const LockCaller& caller) RAGFS_REQUIRES(mutex_);
  // Registers a new lock set for locks that are already in held_.
  LockSetRef open_lock_set(const std::vector<LockRequest>& requests, const std::string& owner, CacheRefresh refresh,
                           std::vector<std::string> adoptions = {}, const LockCaller& caller = {})
      RAGFS_EXCLUDES(mutex_);
  // Registers a new lock set for locks that were taken over from another holder. First makes the cache revalidate the
  // locked files, through on_lock_set_.
  LockSetRef open_adopted(const std::vector<LockRequest>& requests, const std::string& owner,
                          std::vector<std::string> adoptions) RAGFS_EXCLUDES(mutex_);
  // Returns the lock set, or nullptr if it is unknown, has been handed off, or is being released.
  LockSet* find_usable(std::string_view lease_ref) RAGFS_REQUIRES(mutex_);
  Result<LockSet*> find_owned(std::string_view lease_ref, std::string_view ownership_ref) RAGFS_REQUIRES(mutex_);
  // Like find_owned(), but also fails if is_revoked().
  Result<LockSet*> find_live(std::string_view lease_ref, std::string_view ownership_ref) RAGFS_REQUIRES(mutex_);
  // Whether the lock set is a holder whose tokens are lost or about to expire.
  bool is_revoked(const LockSet& lock_set) const;
  // The error for a handoff whose tokens cannot be taken over.
  std::unexpected<Error> no_longer_owned(const LockHandoff& handoff) const;
  void drop_lock_set(std::string_view lease_ref) RAGFS_REQUIRES(mutex_);

  struct TextHash {
    using is_transparent = void;
    size_t operator()(std::string_view text) const noexcept { return std::hash<std::string_view>()(text); }
  };

  const int64_t expire_ms_;
  const int64_t started_ns_;
  const LockProtocol rules_;
  LockStore* const store_;
  const LockSetObserver on_lock_set_;
  std::atomic<uint64_t> next_operation_{1};
  LockWaitStats wait_stats_;
  Mutex mutex_;
  CondVar changed_;
  uint64_t changes_ RAGFS_GUARDED_BY(mutex_) = 0;
  OwnerLockTable held_ RAGFS_GUARDED_BY(mutex_);
  std::unordered_map<std::string, LockSet, TextHash, std::equal_to<>> lock_sets_ RAGFS_GUARDED_BY(mutex_);
  // The lock paths that waiting threads are polling, at most one per thread; see retry_until().
  std::set<std::string> polled_ RAGFS_GUARDED_BY(mutex_);
  // One key for each LockHandoff that a running adopt() call is processing, so that a second call for it is refused.
  std::set<std::string> adopting_ RAGFS_GUARDED_BY(mutex_);
  std::deque<LockConflict> conflicts_ RAGFS_GUARDED_BY(mutex_);
  uint64_t conflicts_total_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::multiset<std::string, std::less<>> waiting_ RAGFS_GUARDED_BY(mutex_);  // the account of each Waiting
  // erase_lost_handoffs() has its own task, because it may have to wait for a lock file whose storage hangs, and that
  // must not delay the renewal of other tokens.
  PeriodicTask cleanup_{"ragfs-locks", [this] { return erase_lost_handoffs(); }};
  PeriodicTask renewal_{"ragfs-locks", [this] { return renew_all(); }};
};

}  // namespace ragfs

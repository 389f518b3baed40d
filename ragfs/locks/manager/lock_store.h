// LockStore: path locks that exclude other processes. LockManager calls it after excluding the threads of this
// process.
//
// Each lock is a token (lock_token.h) in a lock file (FileLockStore) or in Redis (RedisLockStore). The exception is
// that FileLockStore creates no tokens in mounts that other processes cannot reach. A token that is not renewed within
// the expiry time is stale, and any process may remove it. No method waits for a lock. lock_manager.h defines the terms
// owner, lock set, handoff, park and adopt.
// Thread-safety: all methods may be called from any thread. A child of fork() must not use or destroy the object.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/locks/manager/listed_lock.h"
#include "ragfs/locks/manager/lock_request.h"

namespace ragfs {

// The two steps that make the cache revalidate the locked files when a lock set is created. Without them, the holder
// could read an outdated cached copy of a file and write it back. That would erase a change by a program that does not
// use the invalidation log.
struct CacheRefresh {
  // Makes the cache revalidate the files before it serves them again. Sends no request to the backend.
  std::function<void()> require_revalidation;
  // Revalidates the locked files before their holder reads them. It may instead leave that work to those reads, as it
  // does if only one file is locked.
  std::function<void()> revalidate;
  // Ends the effect of `require_revalidation` for the lock of one path. Sends no request. The function may be empty. If
  // it is never called, the files only need a revalidation that could have been saved.
  std::function<void(std::string_view path)> end_for_path = {};

  void run() const {
    require_revalidation();
    revalidate();
  }
  // Call this when the holder has given up `requests`, or has not got them.
  void end(const std::vector<LockRequest>& requests) const {
    if (!end_for_path) return;
    for (const LockRequest& request : requests) end_for_path(request.path);
  }
};

class LockStore {
 public:
  using Requests = std::vector<LockRequest>;
  // The result of park(), which offers a lock set's tokens to a new holder. It tells LockManager whether to keep the
  // locks in its in-memory table; the tokens are offered in either case.
  enum class Parked : uint8_t {
    tokens_suffice,  // every lock has a renewed token, so the tokens alone exclude all other owners
    needs_table,     // LockManager must keep the locks in its in-memory table
  };

  virtual ~LockStore() = default;

  // Gives each request of one acquisition a unique `grant_id`, which distinguishes it from an equal request of the same
  // owner. If an owner loses a lock and then locks the same path again, the first request therefore still counts as
  // lost, and the second as held. adopt() calls this method itself.
  void begin_grant(Requests& requests) {
    for (LockRequest& request : requests) request.grant_id = ++last_grant_id_;  // one ID each, as paths may repeat
  }

  // Called before acquire(). Returns a conflict if one can be found without creating a token. LockManager polls a busy
  // lock with this method rather than with acquire(), because before acquire() it must add the locks to its in-memory
  // table, where they would block other threads.
  // May also update a non-empty LockRequest::lock_path, the name of the lock file. That name depends on whether the
  // locked path is currently a directory (lock_names.h). Errors: as acquire().
  virtual LockOutcome probe(Requests& /*requests*/, const std::string& /*owner*/) { return std::nullopt; }
  // Takes all locks, or takes none and returns a conflict. Tokens of the same owner are reference-counted.
  // Errors: internal `lock I/O error: ...`.
  virtual LockOutcome acquire(const Requests& requests, const std::string& owner) = 0;
  // Like acquire(), but also runs `refresh`, which makes the cache revalidate the locked files. After a success, the
  // cache thus shows the changes of every previous holder, even of one that does not use the invalidation log.
  // `refresh` may run on another thread, in parallel with the acquisition, so it may also have run after a failure.
  virtual LockOutcome acquire_and_refresh(const Requests& requests, const std::string& owner,
                                          const CacheRefresh& refresh) {
    LockOutcome outcome = acquire(requests, owner);
    if (is_free(outcome)) refresh.run();
    return outcome;
  }
  // Releases the locks of one acquire() or adopt(). A token that cannot be removed expires.
  // Errors: unreleased_lock.h. All other locks are released nevertheless.
  virtual Result<void> release(const Requests& requests, const std::string& owner) = 0;
  // Whether a lock of `path` alone, without its subtree, would conflict with a token. With `ignore_stale`, stale tokens
  // do not count.
  virtual Result<bool> is_locked(const std::string& path, bool ignore_stale) = 0;
  // Returns a valid token of any owner that conflicts with `requests`. Changes nothing. Errors: as acquire().
  virtual LockOutcome find_holder(const Requests& requests) = 0;
  // The number of stale tokens that this object has removed.
  virtual uint64_t stale_removed() const = 0;
  // The listings of subtrees with which this object has searched for lock files.
  virtual LatencySnapshot scans() const { return {}; }

  // Renews all tokens, but may skip those that are younger than a tenth of their lifetime. Must be called every third
  // of that lifetime. Returns early when `stop` becomes true. Slow renewals may continue in the background.
  virtual void renew_all(const Cancellation& stop) = 0;
  // Permanently stops the renewals that renew_all() runs in the background, and waits until they have ended.
  virtual void cancel_renewals() {}
  // Renews the tokens of `requests`. Returns `lost` unless every token is confirmed to be still held.
  virtual LockStatus renew(const Requests& requests, const std::string& owner) = 0;
  // Asks the backend or Redis whether the tokens are still valid. Called before each mutation under a lock set.
  // Errors: as acquire().
  virtual Result<LockStatus> verify(const Requests& requests, const std::string& owner) = 0;
  // Returns the wall clock time at which the last successful renewal began, for the token of `requests` that was
  // renewed longest ago. Returns 0 if a token is known to be lost or released, and INT64_MAX if the locks need no
  // token. Does no I/O.
  virtual int64_t renewed_at_ns(const Requests& requests, const std::string& owner) const = 0;
  bool holds(const Requests& requests, const std::string& owner) const { return renewed_at_ns(requests, owner) != 0; }

  // Tells this object that a lock set of `owner` is about to be passed to a new holder. From now on, another process
  // may take over (adopt) the tokens, even before park() offers them.
  virtual void expect_adoption(const std::string& /*owner*/) {}
  // Follows expect_adoption() if `requests` have a holder. Removes the suffix that names this process from their
  // tokens, because OpenViking's own module looks for the plain ID of the holder.
  virtual void allow_adoption(const Requests& /*requests*/, const std::string& /*owner*/) {}
  // Starts a handoff: offers the tokens to any process that wants to take over ("adopt") the lock set. They are renewed
  // until another process adopts them; holds() is false afterwards.
  virtual Parked park(const Requests& requests, const std::string& owner) = 0;
  // Takes back tokens that this object has offered with park(), for a new holder in this same process. If any of them
  // is lost, all of them stay on offer. Errors: as acquire().
  virtual Result<LockStatus> resume(const Requests& requests, const std::string& owner) = 0;
  // Stops renewing the tokens that park() has offered to other processes, without removing them. Called when they are
  // lost or another process has taken them over. Also called at shutdown, after which another process can still take
  // them over until they expire.
  virtual void stop_renewing(const Requests& requests, const std::string& owner) = 0;
  // Takes over (adopts) the tokens of a lock set that another process has handed off, and returns their locks. Returns
  // nothing if a token is missing, or if some other process has already adopted it and may still be running.
  // If `handoff` names a holder, the locks in `handoff.covered` must have the ID of the new holder.
  // Errors: as acquire(); invalid_argument if `handoff.covered` lists a lock that the tokens do not provide, such as a
  // tree lock where the token locks only the path.
  virtual Result<std::optional<Requests>> adopt(const LockHandoff& handoff) = 0;

  // Returns the tokens of all processes that are at or below `path`, and the tree locks above it, including stale ones.
  // Changes nothing. Errors: timeout; those of the backend or of Redis.
  virtual Result<std::vector<ListedLock>> list(const Context& ctx, PathView path,
                                               const LockListingProgress& on_progress) = 0;

 private:
  std::atomic<uint64_t> last_grant_id_{0};
};

}  // namespace ragfs

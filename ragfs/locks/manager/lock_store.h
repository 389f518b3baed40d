// LockStore: path locks that exclude other processes. LockManager calls it after excluding the threads of this
// process.
//
// Each lock is a token (lock_token.h) in a lock file (FileLockStore) or in Redis (RedisLockStore). A token that is
// not renewed within the expiry is stale, and any process may remove it. No method waits for a lock.
// Exception: FileLockStore creates tokens only in shared mounts, whose backends other processes can reach.
// Thread-safety: all methods may be called from any thread. A child of fork() must not use or destroy the object.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/locks/manager/lock_request.h"

namespace ragfs {

// The two steps with which a new lock set makes the cache compare the locked files with the storage. The holder would
// otherwise rewrite a cached file, and erase a change that a program without the invalidation log has made to it.
struct CacheRefresh {
  std::function<void()> require_revalidation;  // requires a revalidation of the files; sends no request to the storage
  std::function<void()> revalidate;            // does that revalidation ahead of the holder's reads

  void run() const {
    require_revalidation();
    revalidate();
  }
};

class LockStore {
 public:
  using Requests = std::vector<LockRequest>;
  // The tokens are parked in both cases.
  enum class Parked : uint8_t {
    tokens_suffice,  // every lock has a renewed token, so the tokens alone exclude all other owners
    needs_table,     // LockManager must keep the locks in its in-memory table
  };

  virtual ~LockStore() = default;

  // Gives the requests of one acquisition an ID, which tells them apart from equal requests of the same owner. An
  // earlier grant that is lost thus stays lost, and a later one does not count as lost. adopt() calls it itself.
  void begin_grant(Requests& requests) {
    for (LockRequest& request : requests) request.grant_id = ++last_grant_id_;  // a batch may repeat a path
  }

  // Called before acquire(): returns a conflict that is visible without creating a token. LockManager polls a busy
  // lock with it, because for acquire() it must first add the locks to its table, where they block other threads.
  // May also update a non-empty LockRequest::lock_path, the name of the lock file. That name depends on whether the
  // locked path is currently a directory (lock_names.h). Errors: as acquire().
  virtual LockOutcome probe(Requests& /*requests*/, const std::string& /*owner*/) { return std::nullopt; }
  // Takes all locks, or takes none and returns a conflict. Tokens of the same owner are reference-counted.
  // Errors: internal `lock I/O error: ...`.
  virtual LockOutcome acquire(const Requests& requests, const std::string& owner) = 0;
  // Like acquire(). If it succeeds, `refresh` has run after the last change by any previous holder that does not use
  // the invalidation log. It may run on another thread, together with a request, and may therefore run despite a
  // failure.
  virtual LockOutcome acquire_and_refresh(const Requests& requests, const std::string& owner,
                                          const CacheRefresh& refresh) {
    LockOutcome outcome = acquire(requests, owner);
    if (is_free(outcome)) refresh.run();
    return outcome;
  }
  // Releases the locks of one acquire() or adopt(). A token that cannot be removed expires.
  virtual void release(const Requests& requests, const std::string& owner) = 0;
  // Whether a lock of `path` alone, without its subtree, would conflict with a token. With `ignore_stale`, stale tokens
  // do not count.
  virtual Result<bool> is_locked(const std::string& path, bool ignore_stale) = 0;
  // Returns a valid token of any owner that conflicts with `requests`. Changes nothing. Errors: as acquire().
  virtual LockOutcome find_holder(const Requests& requests) = 0;
  // The number of stale tokens that this object has removed.
  virtual uint64_t stale_removed() const = 0;

  // Renews all tokens. Must be called more often than the expiry. Returns early when `stop` becomes true.
  // Slow renewals may continue in the background.
  virtual void renew_all(const Cancellation& stop) = 0;
  // Ends those background renewals permanently, and waits for them.
  virtual void cancel_renewals() {}
  // Renews these tokens. One that cannot be confirmed counts as lost.
  virtual LockStatus renew(const Requests& requests, const std::string& owner) = 0;
  // Asks the storage whether the tokens are still valid; called before each mutation under a lock set. Errors: as
  // acquire().
  virtual Result<LockStatus> verify(const Requests& requests, const std::string& owner) = 0;
  // The wall clock before the last successful renewal of the oldest token, or 0 if a token is known to be lost or
  // released. INT64_MAX if the locks need no token. Does no I/O.
  virtual int64_t renewed_at_ns(const Requests& requests, const std::string& owner) const = 0;
  bool holds(const Requests& requests, const std::string& owner) const { return renewed_at_ns(requests, owner) != 0; }

  // Another process is about to learn how to adopt locks of `owner`, which it can do even before park().
  virtual void expect_adoption(const std::string& /*owner*/) {}
  // Starts a handoff: offers the tokens to any process that wants to take over ("adopt") the lock set. They are renewed
  // until another process adopts them; holds() is false afterwards.
  virtual Parked park(const Requests& requests, const std::string& owner) = 0;
  // Adopts tokens that this object parked. If one is lost, they stay parked. Errors: as acquire().
  virtual Result<LockStatus> resume(const Requests& requests, const std::string& owner) = 0;
  // Stops renewing parked tokens without removing them. Called when they are lost or another process has adopted them,
  // and at shutdown, after which another process can still adopt them until they expire.
  virtual void stop_renewing(const Requests& requests, const std::string& owner) = 0;
  // Adopts the tokens of another process and returns the locks that they represent. Returns nothing if a token is
  // missing, or if another process has adopted it and may still be running.
  // Errors: as acquire(); invalid_argument if `handoff.covered` lists a lock that the
  // tokens do not provide, such as a tree lock where the token is for an exact lock.
  virtual Result<std::optional<Requests>> adopt(const LockHandoff& handoff) = 0;

 private:
  std::atomic<uint64_t> last_grant_id_{0};
};

}  // namespace ragfs

// RedisLockStore: keeps path locks as tokens in Redis. The setting `pathlock.provider: cache` selects it.
//
// The layout is that of upstream, OpenViking's own module (docs/internals/formats.md), so upstream and RAGFS exclude
// each other. Each account below /local has one Redis hash, and all other paths share one more. In a hash, the field is
// the locked path, and the value is the token `owner:time in ns:E|T` (E for an exact lock, T for a tree lock). Tokens
// with holders (lock_token.h) are respected, but never written. One
// script acquires a batch atomically. Times come from the server, so client clocks need not agree. A tree lock of `/`
// or `/local` would span several hashes and is rejected. A failed release is queued and retried. If the queue already
// has kMaxPendingReleases entries, the token is left to expire.
//
// A handoff passes a lock set to another thread or process. The owner ID stays the same, so an adopter appends its
// suffix `~ID`, which is random per RedisLockStore. The owner field of a token changes as follows:
//   acquire()  OWNER     a new token
//   park()     OWNER     offered for adoption; this store's suffix is removed, and the token is still renewed
//   adopt()    OWNER~ID  taken over; no other store can adopt, renew or release it until it is parked or stale
//   resume()   OWNER~ID  the same, when the adopter is the store that parked the token
// Thread-safety: all methods may be called from any thread; no mutex is held across I/O.
#pragma once

#include <atomic>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/locks/manager/lock_store.h"
#include "ragfs/locks/manager/lock_token.h"

namespace ragfs {

class RedisLockStore final : public LockStore {
 public:
  static constexpr size_t kMaxPendingReleases = 65'536;

  RedisLockStore(std::shared_ptr<redis::RedisClient> redis, std::string service_name, int64_t expire_ms);

  // Besides the errors of LockStore::acquire(), returns invalid_argument for a tree lock of `/` or `/local`, whose
  // paths are spread over several Redis hashes.
  LockOutcome acquire(const Requests& requests, const std::string& owner) override;
  Result<void> release(const Requests& requests, const std::string& owner) override;
  Result<bool> is_locked(const std::string& path, bool ignore_stale) override;
  LockOutcome find_holder(const Requests& requests) override { return run_acquire(requests, "", "query"); }
  uint64_t stale_removed() const override { return stale_removed_; }
  void renew_all(const Cancellation& stop) override;
  LockStatus renew(const Requests& requests, const std::string& owner) override;
  Result<LockStatus> verify(const Requests& requests, const std::string& owner) override;
  int64_t renewed_at_ns(const Requests& requests, const std::string& owner) const override;
  Parked park(const Requests& requests, const std::string& owner) override;
  Result<LockStatus> resume(const Requests& requests, const std::string& owner) override;
  void stop_renewing(const Requests& requests, const std::string& owner) override;
  Result<std::optional<Requests>> adopt(const LockHandoff& handoff) override;
  Result<std::vector<ListedLock>> list(const Context& ctx, PathView path,
                                       const LockListingProgress& on_progress) override;

 private:
  struct Held {
    std::string owner;
    std::set<uint64_t> grants;  // the grant_id of each unreleased request (a "reference") that uses the token
    bool tree = false;          // kind T, which locks the subtree; otherwise kind E (exact)
    int64_t renewed_ns = 0;     // wall clock before the last successful renewal
    uint32_t parked = 0;        // how many of `grants` have been handed off and wait for a new holder
    std::string token;          // the token's text as it was last written; "" = unknown
  };
  struct Renewal {
    std::string path;
    std::string owner;
  };
  // A token's state before its renewal was sent. The defaults are for a token that is no longer held.
  struct BeforeRenewal {
    std::string expected;  // the token that Redis must have; "" accepts any token of the owner
    bool tree = false;
    int64_t renewed_ns = INT64_MAX;
  };
  struct PendingRelease {
    std::string path;
    std::string owner;
    int64_t since_ns = 0;
  };
  // Returns the key of the Redis hash that holds the token of `path`: "{SERVICE}:ov:pathlock:SCOPE:tokens".
  std::string key_of(std::string_view path) const;
  // Runs a Lua script on the Redis hashes that hold the tokens of `paths`. All scripts are idempotent and may be
  // retried. Errors: internal.
  Result<redis::RespValue> run(const redis::RedisScript& script, const std::vector<std::string>& paths,
                               std::vector<std::string> arguments);
  // Runs kAcquireScript, which searches for a lock that conflicts with `requests`. With the `mode` "acquire", it also
  // takes the locks. The script's comment explains the modes "query", "query_all" and "check", which take none.
  LockOutcome run_acquire(const Requests& requests, const std::string& owner, std::string_view mode);
  // Takes over the tokens of a handed-off lock set if `mode` is "adopt", or only reads them if it is "query". Returns
  // the locks that those tokens represent.
  Result<std::optional<Requests>> run_adopt(const LockHandoff& handoff, std::string_view mode);
  // Renews tokens in one script and forgets those that are lost. `mode` is "renew", "park" (also offers them to other
  // processes) or "resume" (also takes them back).
  Result<void> renew_batch(std::span<const Renewal> batch, std::string_view mode);
  std::vector<BeforeRenewal> states_before(std::span<const Renewal> batch);
  // Call this after renewing or taking over tokens that may have been stale, because OpenViking's own module can take a
  // conflicting lock without removing a stale token. If there is such a lock, removes our tokens and returns the
  // conflict.
  LockOutcome drop_if_contested(const Requests& requests, const std::string& owner);
  // Updates held_ after a renewal that began at `start_ns`. `token` is the new token, or "" if it is lost.
  void record_renewal(const Renewal& renewal, const BeforeRenewal& before, std::string token, int64_t start_ns);
  // Renews the tokens of one owner. The result is `held` only if all of them are.
  Result<LockStatus> renew_owned(const Requests& requests, const std::string& owner, std::string_view mode);
  // Returns the held tokens of `requests` that exactly `users` locks of this process still use. A lock that has been
  // handed off does not count as a user.
  std::vector<Renewal> tokens_with_users(const Requests& requests, const std::string& owner, uint32_t users);
  // Offers each token of `requests` to other processes, by removing our suffix from its owner, if all the remaining
  // locks that use it have been handed off.
  void finish_parking(const Requests& requests, const std::string& owner);
  // Records in held_ that `request` uses the token of its path. Redis has confirmed that token after `start_ns`.
  Held& attach(const LockRequest& request, const std::string& owner, int64_t start_ns) RAGFS_REQUIRES(mutex_);
  // Records that `requests` no longer use their tokens, and returns the paths of the tokens that are now unused. If
  // `parked` is true, this applies only to requests that have been handed off.
  std::vector<std::string> detach(const Requests& requests, const std::string& owner, bool parked);
  std::vector<Renewal> held_tokens(const Requests& requests, const std::string& owner);
  Held* find(const std::string& path, const std::string& owner) RAGFS_REQUIRES(mutex_);
  // Returns the state of the token that was granted to `request`. Returns nullptr if that token is lost, even if the
  // owner has since locked the path again.
  Held* find_granted(const LockRequest& request, const std::string& owner) RAGFS_REQUIRES(mutex_);
  // Removes the tokens of `owner` that are at least `min_age_ms` old. A retried release uses the minimum age to keep a
  // token that the owner has acquired again since the first attempt. Returns false if the tokens may remain, for
  // example because Redis is unreachable.
  bool drop(const std::vector<std::string>& paths, const std::string& owner, int64_t min_age_ms);
  // Queues tokens that could not be removed, so that retry_releases() tries again. A token that does not fit in the
  // queue is left to expire.
  void release_later(const std::vector<std::string>& paths, const std::string& owner);
  // Removes the entries that release_later() has queued for this path and owner. Returns whether there were any.
  bool forget_release(const std::string& path, const std::string& owner) RAGFS_REQUIRES(mutex_);
  // If the conflicting token is one of ours whose release has failed, removes it now. Returns whether it did.
  bool finish_release(const LockConflict& conflict);
  void retry_releases(const Cancellation& stop);

  const std::shared_ptr<redis::RedisClient> redis_;
  const std::string service_name_;
  const int64_t expire_ms_;
  const redis::RedisScript acquire_;
  const redis::RedisScript drop_;
  const redis::RedisScript adopt_;
  const redis::RedisScript renew_;
  const std::string adopter_suffix_ = adopter_suffix();
  mutable Mutex mutex_;
  std::map<std::string, Held, std::less<>> held_ RAGFS_GUARDED_BY(mutex_);  // by path; bounded by the locks held
  std::deque<PendingRelease> pending_releases_ RAGFS_GUARDED_BY(mutex_);    // failed releases; renew_all() retries them
  std::atomic<uint64_t> stale_removed_{0};
  // A recent time of the Redis server's clock, taken from a token that we have acquired. drop() sends it with its
  // request, and kDropScript removes no token that is newer. If a copy of that request arrives late, it therefore
  // cannot remove a token that the owner has acquired since.
  std::atomic<int64_t> server_time_us_{0};
};

}  // namespace ragfs

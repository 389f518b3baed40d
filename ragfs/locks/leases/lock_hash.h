// LockHash: path locks that other processes see, as tokens in Redis.
//
// Keys, fields and values are the original's (docs/formats.md), so that both modules exclude each other: a hash for
// each account below /local and one for all other paths; field: the path; value: `owner:time in ns:E|T`. One script
// takes a whole batch or nothing; times are the server's, so the clocks of the machines need not agree. A lock that
// spans hashes, a tree at `/` or `/local`, is refused. What could not be given back is given back later, or expires.
// Bounds: kMaxOwed. Thread-safety: all methods may be called from any thread; no mutex is held while Redis is asked.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/locks/leases/lock_token.h"
#include "ragfs/locks/leases/lease_store.h"
#include "ragfs/base/sync.h"
#include "ragfs/clients/redis/redis_client.h"

namespace ragfs::python {

class LockHash final : public LeaseStore {
 public:
  static constexpr size_t kMaxOwed = 65'536;

  LockHash(std::shared_ptr<redis::RedisClient> redis, std::string service_name, int64_t expire_ms);

  // Errors besides the usual: invalid_argument for a tree that spans hashes.
  Result<std::optional<LockConflict>> take(const std::vector<LockRequest>& requests, const std::string& owner) override;
  void give_back(const std::vector<LockRequest>& requests, const std::string& owner) override;
  Result<bool> is_locked(const std::string& path, bool ignore_stale) override;
  uint64_t stale_removed() const override;
  void renew_all(const std::atomic<bool>& stop) override;
  bool renew(const Requests& requests, const std::string& owner) override;
  Result<bool> verify(const Requests& requests, const std::string& owner) override;
  bool holds(const Requests& requests, const std::string& owner) const override;
  bool park(const Requests& requests, const std::string& owner) override;
  Result<bool> resume(const Requests& requests, const std::string& owner) override;
  void stop_renewing(const Requests& requests, const std::string& owner) override;
  Result<std::optional<Requests>> adopt(const LockHandoff& handoff) override;

 private:
  struct Held {
    std::string owner;
    uint32_t count = 0;
    bool tree = false;
    int64_t renewed_ns = 0;  // wall clock before the last successful renewal
    uint32_t parked = 0;     // the part of `count` that waits for adoption
    std::string token;       // as last written; "" = unknown
  };
  struct Renewal {
    std::string path;
    std::string owner;
  };
  struct Owed {
    std::string path;
    std::string owner;
    int64_t since_ns = 0;
  };
  std::string key_of(std::string_view path) const;
  // `paths` name the keys. Each script gives the same result when it runs twice. Errors: internal.
  Result<redis::RespValue> run(const redis::RedisScript& script, const std::vector<std::string>& paths,
                               std::vector<std::string> arguments);
  Result<std::optional<LockConflict>> ask(const std::vector<LockRequest>& requests, const std::string& owner,
                                          std::string_view what);
  // Renews tokens in one script and forgets those that are lost. `mode` is described at the script.
  Result<void> renew_batch(std::span<const Renewal> batch, std::string_view mode);
  // Returns whether all tokens are still held.
  Result<bool> renew_all(const Requests& requests, const std::string& owner, std::string_view mode);
  // Drops one reference to each token, and returns the paths of the tokens that have none left.
  std::vector<std::string> detach(const Requests& requests, const std::string& owner, bool parked);
  Held* find(const std::string& path, const std::string& owner) RAGFS_REQUIRES(mutex_);
  // Removes the tokens of `owner` that are at least as old as that. False when Redis could not be asked.
  bool drop(const std::vector<std::string>& paths, const std::string& owner, int64_t min_age_ms);
  void owe(const std::vector<std::string>& paths, const std::string& owner);
  void pay(const std::atomic<bool>& stop);

  const std::shared_ptr<redis::RedisClient> redis_;
  const std::string service_name_;
  const int64_t expire_ms_;
  const redis::RedisScript take_;
  const redis::RedisScript drop_;
  const redis::RedisScript adopt_;
  const redis::RedisScript renew_;
  const std::string adopter_suffix_ = adopter_suffix();
  mutable Mutex mutex_;
  std::map<std::string, Held, std::less<>> held_ RAGFS_GUARDED_BY(mutex_);  // by path; bounded by the locks held
  std::deque<Owed> owed_ RAGFS_GUARDED_BY(mutex_);                          // to be removed when Redis can be asked
  uint64_t stale_removed_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs::python

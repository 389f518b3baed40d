// ProviderCommands: implements Commands on any CacheProvider.
//
// A value is stored under the hash of its key, after a nine-byte header with its expiry time and type. A
// read-modify-write command is atomic among the threads of this process, but not across processes. An evicted value is
// absent.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <memory>
#include <string>
#include <vector>

#include "openviking/provider/commands.h"
#include "openviking/provider/list_value.h"
#include "ragfs/base/sync.h"
#include "ragfs/provider.h"

namespace ragfs::openviking {

// Exclusive locks on key hashes. A key is locked while its hash is in Stripe::busy. The stripe's mutex protects only
// that list, so it is not held during provider calls.
class KeyLocks {
 public:
  class Guard {
   public:
    Guard(KeyLocks& locks, uint64_t hash) : locks_(locks), hash_(hash) { locks_.lock(hash_); }
    ~Guard() { locks_.unlock(hash_); }
    Guard(const Guard&) = delete;
    Guard& operator=(const Guard&) = delete;

   private:
    KeyLocks& locks_;
    const uint64_t hash_;
  };

 private:
  struct Stripe {
    Mutex mutex;
    CondVar released;
    std::vector<uint64_t> busy RAGFS_GUARDED_BY(mutex);  // at most two per thread (LMOVE locks two keys)
  };
  Stripe& stripe_of(uint64_t hash) { return stripes_[hash % stripes_.size()]; }
  void lock(uint64_t hash);
  void unlock(uint64_t hash);

  std::array<Stripe, 64> stripes_;
};

class ProviderCommands final : public Commands {
 public:
  // Values that were stored with another `key_salt` are absent.
  ProviderCommands(std::shared_ptr<CacheProvider> provider, int64_t timeout_ms, std::string key_salt = "")
      : provider_(std::move(provider)), timeout_ms_(timeout_ms), key_salt_(std::move(key_salt)) {}

  Result<void> ping() override { return provider_->health(deadline()); }
  Result<void> close() override;
  Result<std::optional<Bytes>> get(std::string_view key) override;
  Result<std::vector<std::optional<Bytes>>> get_many(Keys keys) override;
  Result<bool> set(std::string_view key, std::string_view value, const SetRule& rule) override;
  Result<void> set_many(Entries entries) override;
  Result<uint64_t> erase(Keys keys) override;
  Result<RespValue> run(const Words& words) override;

 private:
  struct Stored {
    int64_t expires_at_ms = 0;  // wall clock, because a value may outlive the process; 0 = never
    bool is_list = false;
    Bytes value;
  };
  Deadline deadline() const { return Deadline::in_ms(timeout_ms_); }
  // Hashes the name, so that every provider accepts the key regardless of its length and characters.
  CacheKey key_of(std::string_view name) const;
  // Returns nothing if the value is missing or has expired.
  static Result<std::optional<Stored>> decode(GetResult found);
  Result<std::optional<Stored>> load(const CacheKey& key) { return decode(provider_->get(key, deadline())); }
  Result<void> store(const CacheKey& key, std::string_view value, int64_t expires_at_ms, bool is_list);
  Result<RespValue> change_list(const CacheKey& key, const Words& words);
  Result<ListValue> load_list(const CacheKey& key, int64_t& expires_at_ms);
  Result<void> store_list(const CacheKey& key, const ListValue& list, int64_t expires_at_ms);
  Result<RespValue> add(const CacheKey& key, std::string_view delta);  // INCRBY
  Result<RespValue> move(const Words& words);                          // LMOVE

  const std::shared_ptr<CacheProvider> provider_;
  const int64_t timeout_ms_;
  const std::string key_salt_;
  KeyLocks key_locks_;
};

}  // namespace ragfs::openviking

// ProviderCommands: the commands over any provider of the cache, which knows keys and bytes only.
//
// A value is stored under the hash of its key, behind nine bytes: when it expires and whether it is a list. What reads
// before it writes holds its key alone: among the callers of this process, not among processes. What a provider evicts
// is absent. Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <memory>
#include <vector>

#include "openviking/provider/commands.h"
#include "openviking/provider/list_value.h"
#include "ragfs/base/sync.h"
#include "ragfs/provider.h"

namespace ragfs::openviking {

// Keys that somebody works on. The mutex is not held while they do.
class BusyKeys {
 public:
  class Turn {
   public:
    Turn(BusyKeys& all, uint64_t hash) : all_(all), hash_(hash) { all_.begin(hash_); }
    ~Turn() { all_.end(hash_); }
    Turn(const Turn&) = delete;
    Turn& operator=(const Turn&) = delete;

   private:
    BusyKeys& all_;
    const uint64_t hash_;
  };

 private:
  struct Stripe {
    Mutex mutex;
    CondVar ended;
    std::vector<uint64_t> busy RAGFS_GUARDED_BY(mutex);  // bounded by the callers
  };
  Stripe& stripe(uint64_t hash) { return stripes_[hash % stripes_.size()]; }
  void begin(uint64_t hash);
  void end(uint64_t hash);

  std::array<Stripe, 64> stripes_;
};

class ProviderCommands final : public Commands {
 public:
  ProviderCommands(std::shared_ptr<CacheProvider> provider, int64_t timeout_ms)
      : provider_(std::move(provider)), timeout_ms_(timeout_ms) {}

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
    int64_t expires_at_ms = 0;  // of the wall clock: a value may outlive the process; 0 = never
    bool is_list = false;
    Bytes value;
  };
  Deadline deadline() const { return Deadline::in_ms(timeout_ms_); }
  // Absent when it has expired.
  static Result<std::optional<Stored>> stored_in(GetResult found);
  Result<std::optional<Stored>> load(const CacheKey& key) { return stored_in(provider_->get(key, deadline())); }
  Result<void> store(const CacheKey& key, std::string_view value, int64_t expires_at_ms, bool is_list);
  // Reads the list, changes it, and stores it when it is another then.
  Result<RespValue> change_list(const CacheKey& key, const Words& words);
  Result<ListValue> load_list(const CacheKey& key, int64_t& expires_at_ms);
  Result<void> store_list(const CacheKey& key, const ListValue& list, int64_t expires_at_ms);
  Result<RespValue> add(const CacheKey& key, std::string_view delta);
  Result<RespValue> move(const Words& words);

  const std::shared_ptr<CacheProvider> provider_;
  const int64_t timeout_ms_;
  BusyKeys busy_;
};

}  // namespace ragfs::openviking

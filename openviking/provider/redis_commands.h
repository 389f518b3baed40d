// RedisCommands: implements OpenViking's cache operations (commands.h) by sending them to Redis with unchanged keys.
//
// Keys and values equal those of OpenViking's built-in Redis provider, so processes with either can share a cache.
// A batch is a pipeline of one command per key, because its keys may be in different slots of a cluster. It is not
// atomic.
//
// Only reads and DEL are retried after a lost connection. A repeated DEL can at worst cause a cache miss and a count
// that is too low. A repeated SET could overwrite a newer value, and INCRBY, a list command or a script could take
// effect twice.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>

#include "openviking/provider/commands.h"

namespace ragfs::openviking {

class RedisCommands final : public Commands {
 public:
  RedisCommands(std::unique_ptr<redis::RedisClient> client, int64_t timeout_ms)
      : client_(std::move(client)), timeout_ms_(timeout_ms) {}

  Result<void> ping() override { return client_->health(deadline()); }
  Result<void> close() override;
  Result<std::optional<Bytes>> get(std::string_view key) override;
  Result<std::vector<std::optional<Bytes>>> get_many(Keys keys) override;
  Result<bool> set(std::string_view key, std::string_view value, const SetRule& rule) override;
  Result<void> set_many(Entries entries) override;
  Result<uint64_t> erase(Keys keys) override;
  Result<RespValue> run(const Words& words) override;
  Result<RespValue> run_script(std::string_view source, Keys keys, const Words& arguments) override;

 private:
  Deadline deadline() const { return Deadline::in_ms(timeout_ms_); }

  const std::unique_ptr<redis::RedisClient> client_;
  const int64_t timeout_ms_;
};

}  // namespace ragfs::openviking

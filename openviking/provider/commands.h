// Commands: the cache operations that OpenViking calls, with Redis semantics.
// RedisCommands implements them on a Redis server, and ProviderCommands on any CacheProvider.
//
// OpenViking's cache protocol requires that a completed call is visible to every later call. The RAGFS coherence
// protocol is not involved. Errors: those of the provider or the Redis server; invalid_argument for a value of the
// wrong type.
// Thread-safety: all methods may be called from any thread; close() must be the last call.
#pragma once

#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/bytes.h"
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/error.h"

namespace ragfs::openviking {

enum class Condition : uint8_t { none, absent, present };

struct SetRule {
  int64_t ttl_ms = 0;  // 0 = never expires
  Condition condition = Condition::none;
  bool keep_ttl = false;  // keep the TTL of the replaced value
};

using Keys = std::span<const std::string_view>;
using Entries = std::span<const std::pair<std::string_view, std::string_view>>;
using redis::RespValue;
using redis::Words;

class Commands {
 public:
  virtual ~Commands() = default;

  virtual Result<void> ping() = 0;
  virtual Result<void> close() = 0;
  virtual Result<std::optional<Bytes>> get(std::string_view key) = 0;
  // Returns one element per key. As with MGET, a key that holds a list or a set counts as missing; get() fails on it.
  virtual Result<std::vector<std::optional<Bytes>>> get_many(Keys keys) = 0;
  // Returns false if the condition was not met.
  virtual Result<bool> set(std::string_view key, std::string_view value, const SetRule& rule) = 0;
  virtual Result<void> set_many(Entries entries) = 0;
  // Returns the number of keys that existed.
  virtual Result<uint64_t> erase(Keys keys) = 0;
  // Runs INCRBY or a set or list command and returns Redis's reply. words[0] is the command and words[1] the key.
  // The caller (library.cc) must pass the right number of arguments, and keywords in upper case. ProviderCommands does
  // not check either.
  virtual Result<RespValue> run(const Words& words) = 0;
  // Runs a Lua script.
  virtual Result<RespValue> run_script(std::string_view /*source*/, Keys /*keys*/, const Words& /*arguments*/) {
    return fail(ErrorCode::not_supported, "scripts are supported only with `\"provider\": \"redis\"`");
  }
};

}  // namespace ragfs::openviking

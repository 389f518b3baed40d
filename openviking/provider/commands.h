// Commands: what OpenViking asks of its cache, with the meaning that Redis gives to it.
//
// OpenViking's own coherence stands on these: whatever was confirmed is seen by the next call. Not for: our coherence,
// which is not asked here. Errors: those of providers and of redis servers; invalid_argument for a value of another
// kind. Thread-safety: all methods may be called from any thread; close() last.
#pragma once

#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/bytes.h"
#include "ragfs/error.h"
#include "ragfs/clients/redis/redis_client.h"

namespace ragfs::openviking {

enum class Condition : uint8_t { none, absent, present };

struct SetRule {
  int64_t ttl_ms = 0;  // 0 = never expires
  Condition condition = Condition::none;
  bool keep_ttl = false;  // that of the value which is replaced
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
  // As many as the keys.
  virtual Result<std::vector<std::optional<Bytes>>> get_many(Keys keys) = 0;
  // False when the condition was not met.
  virtual Result<bool> set(std::string_view key, std::string_view value, const SetRule& rule) = 0;
  virtual Result<void> set_many(Entries entries) = 0;
  // How many were there.
  virtual Result<uint64_t> erase(Keys keys) = 0;
  // INCRBY, and the commands of sets and lists, word by word; words[1] is the key. The answer is Redis's.
  virtual Result<RespValue> run(const Words& words) = 0;
};

}  // namespace ragfs::openviking

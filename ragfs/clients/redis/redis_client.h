// RedisClient: commands and scripts of the caller's own, on Redis as a store rather than a cache: path locks, queues.
//
// It connects, finds the server of a key, follows redirects and fails over as the provider does (RedisProvider), whose
// key prefix and trailer it does not use. Keys of one script are in one slot of a cluster: the caller gives them a hash
// tag. A child of fork() opens its own connections. Not for: cache objects.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/clients/redis/executor.h"
#include "ragfs/clients/redis/redis_config.h"

namespace ragfs::redis {

using Words = std::vector<std::string_view>;

// Whether a command may be sent again when a connection was lost under it: it then may have run already.
enum class Repeat : uint8_t { no, yes };

// Text in Lua with the SHA-1 that servers know it by.
class RedisScript {
 public:
  explicit RedisScript(std::string_view text);
  std::string_view text() const { return text_; }
  const std::string& digest() const { return digest_; }

 private:
  std::string_view text_;  // a literal
  std::string digest_;
};

class RedisClient {
 public:
  // Does not connect. Errors: config, naming the field.
  static Result<std::unique_ptr<RedisClient>> create(RedisConfig config);
  ~RedisClient();

  // words[1] is the key. Errors: timeout, unavailable, and those of error replies (error_of_reply()).
  Result<RespValue> call(const Words& words, Repeat repeat, Deadline deadline);
  // Many at once, pipelined; an answer each.
  std::vector<Result<RespValue>> call_many(std::span<const Words> commands, Repeat repeat, Deadline deadline);
  // By its digest; in full when the server does not know it. Errors: as call().
  Result<RespValue> run(const RedisScript& script, std::span<const std::string> keys,
                        std::span<const std::string> arguments, Repeat repeat, Deadline deadline);
  // A PING to every primary.
  Result<void> health(Deadline deadline);
  // Final.
  void close();

 private:
  RedisClient(RedisConfig config, std::shared_ptr<const TlsContext> tls);
  uint16_t slot_of(std::string_view key) const;
  Result<RespValue> execute(std::string_view key, const Words& words, Repeat repeat, Deadline deadline);
  void replace_session_in_child();

  struct Session;  // the connections and threads of one process
  std::unique_ptr<Session> session_;
  std::atomic<bool> closed_{false};
  const ForkGuard fork_guard_;
};

}  // namespace ragfs::redis

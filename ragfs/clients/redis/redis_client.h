// RedisClient: runs arbitrary commands and Lua scripts, for path locks, queues and OpenViking's cache commands.
//
// It routes by key, follows redirects and handles failover like RedisProvider, but sends keys and values unchanged. In
// a cluster, the caller must give all keys of one script the same hash tag. A child of fork() opens its own
// connections.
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

// A command name followed by its arguments.
using Words = std::vector<std::string_view>;

// Whether a command may be retried after a lost connection, although the server may already have executed it.
enum class Repeat : uint8_t { no, yes };

// A Lua script and its SHA-1 digest for EVALSHA.
class RedisScript {
 public:
  explicit RedisScript(std::string_view text);
  std::string_view text() const { return text_; }
  const std::string& digest() const { return digest_; }

 private:
  std::string_view text_;  // not owned; must outlive this object
  std::string digest_;
};

// The calls that RedisQueueStore needs. RedisClient describes them.
class CommandRunner {
 public:
  virtual ~CommandRunner() = default;
  virtual Result<RespValue> call(const Words& words, Repeat repeat, Deadline deadline) = 0;
  virtual Result<RespValue> run(const RedisScript& script, std::span<const std::string> keys,
                                std::span<const std::string> arguments, Repeat repeat, Deadline deadline) = 0;
};

class RedisClient final : public CommandRunner {
 public:
  // Does not connect yet. Errors: config; the message names the field.
  static Result<std::unique_ptr<RedisClient>> create(RedisConfig config);
  ~RedisClient() override;

  // Runs one command, routed by the key in words[1]. Errors: timeout, unavailable, too_large, and error replies as
  // converted by error_of_reply().
  Result<RespValue> call(const Words& words, Repeat repeat, Deadline deadline) override;
  // Runs a script with EVALSHA, or with EVAL if the server has not cached it. `keys` must not be empty. Errors: as for
  // call().
  Result<RespValue> run(const RedisScript& script, std::span<const std::string> keys,
                        std::span<const std::string> arguments, Repeat repeat, Deadline deadline) override;
  // Sends PING to every primary.
  Result<void> health(Deadline deadline);
  // Returns the eviction_warning() of each primary that has one.
  std::vector<std::string> eviction_warnings(Deadline deadline);
  // Closes all connections permanently. A later child of fork() inherits the closed state.
  void close();

 private:
  RedisClient(RedisConfig config, std::shared_ptr<const TlsContext> tls);
  uint16_t slot_of(std::string_view key) const;
  // Rejects an oversized command before it is sent, because the server would close the connection (value_limit.h).
  // Errors: too_large; those of ValueLimit::check().
  Result<void> check_size(std::string_view key, const Words& words, Deadline deadline);
  Result<RespValue> execute(std::string_view key, const Words& words, Repeat repeat, Deadline deadline);
  // Runs in the child after fork(), which must not use the parent's connections.
  void replace_session_in_child();

  struct Session;  // the connections and threads of one process
  std::unique_ptr<Session> session_;
  std::atomic<bool> closed_{false};
  const ForkGuard fork_guard_;
};

}  // namespace ragfs::redis

// RedisQueueStore: message queues in Redis, shared by all processes with the same service name. The keys are those of
// upstream RAGFS (docs/internals/formats.md).
//
// Delivery is at least once. Each consumer refreshes a heartbeat key. When that key expires, an elected leader moves
// the consumer's unacknowledged messages back to the front of the queue. A consumer also requeues its own messages if
// the reply to take() was lost. Queue length is not limited.
//
// The leader is the consumer whose instance ID is in the leader key. It renews that key with each heartbeat. If the key
// is absent, the next consumer to send a heartbeat becomes the leader.
//
// A child of fork() is a separate consumer. It gets a new instance ID and starts its heartbeat at its first take().
// Thread-safety: all methods may be called from any thread. No mutex is held during a Redis call.
#pragma once

#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/backends/queue/queue_store.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/clients/redis/redis_client.h"

namespace ragfs::redis {

class RedisQueueStore final : public QueueStore {
 public:
  struct Times {
    int64_t heartbeat_interval_ms = 10'000;  // interval between heartbeats, each of which also runs recovery
    int64_t heartbeat_ttl_ms = 30'000;       // lifetime of the heartbeat and leader keys
    int64_t lost_reply_secs = 10;            // time after which a missing reply to take() is considered lost
    int64_t visibility_timeout_sec = 0;      // see QueueConfig; 0 = a live consumer keeps its messages indefinitely
  };

  RedisQueueStore(std::shared_ptr<CommandRunner> redis, std::string_view service_name, Times times);
  // Deletes the heartbeat key, so that other consumers can recover unacknowledged messages without waiting for it to
  // expire.
  ~RedisQueueStore() override;

  Result<void> create(std::string_view queue) override;
  Result<uint64_t> remove(std::string_view queue) override;
  Result<std::vector<std::string>> names() override;
  Result<bool> exists(std::string_view queue) override;
  Result<void> push(std::string_view queue, const QueueMessage& message) override;
  Result<std::optional<QueueMessage>> take(std::string_view queue) override;
  Result<std::optional<QueueMessage>> peek(std::string_view queue) override;
  Result<std::vector<QueueMessage>> messages(std::string_view queue, uint64_t max_bytes) override;
  Result<QueueStatus> status(std::string_view queue) override;
  Result<void> clear(std::string_view queue) override;
  Result<void> acknowledge(std::string_view queue, std::string_view id) override;

 private:
  // A script that returns an integer, and that has no further effect if its request is repeated; see run_once().
  struct OnceScript {
    explicit OnceScript(std::string_view body);
    const std::string text;
    const RedisScript script{text};
  };

  std::string key(std::string_view queue, std::string_view suffix) const;
  std::string alive_key(std::string_view instance) const;
  // Errors: io. run() also returns not_found if the script reports that the queue does not exist.
  Result<RespValue> call(std::initializer_list<std::string_view> words);
  Result<RespValue> run(const RedisScript& script, std::string_view queue, const std::vector<std::string>& keys,
                        const std::vector<std::string>& arguments);
  // Like run(), for a mutation. An io error has Effect::unknown.
  Result<int64_t> run_once(const OnceScript& once, std::string_view queue, std::vector<std::string> keys,
                           const std::vector<std::string>& arguments);
  // The keys of a queue's messages, without duplicates. Those of unacknowledged messages come first.
  Result<std::vector<std::string>> message_keys(std::string_view queue);
  // Returns the values of the first keys: at least one, and as many as one reply contains.
  Result<RespValue> read_first_messages(std::string_view queue, std::span<const std::string> keys);
  // `mode` is "clear", or "remove" to delete the queue too.
  Result<void> delete_messages(std::string_view queue, std::string_view mode);
  Result<void> start_heartbeat();
  void reset_in_child();
  void heartbeat();
  // Requeues abandoned messages. Only the leader examines the messages of other consumers.
  Result<void> recover(const std::string& queue, bool is_leader);
  // `member` is an element "MESSAGE_ID|INSTANCE_ID" of the queue's set of unacknowledged messages. Returns true if the
  // message is in taken_, or if Redis assigned it within the last lost_reply_secs, so that the reply may still arrive.
  Result<bool> is_in_progress(std::string_view queue, std::string_view member);
  // Returns true if the heartbeat key of `instance` exists. `known` caches the results during one recover().
  Result<bool> is_alive(std::string_view instance, std::map<std::string, bool, std::less<>>& known);

  const std::shared_ptr<CommandRunner> redis_;
  const std::string prefix_;  // common prefix of all keys
  std::string instance_;      // UUID; changes only during fork()
  const Times times_;
  const OnceScript create_;
  const OnceScript push_;
  const RedisScript take_;
  const RedisScript read_;
  const OnceScript acknowledge_;
  const OnceScript clear_;
  const RedisScript elect_leader_;
  const RedisScript resign_;
  const OnceScript requeue_;
  Mutex mutex_;
  // The queue of each message that this store has delivered and that is not yet acknowledged, by message ID.
  std::map<std::string, std::string, std::less<>> taken_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask heartbeat_task_;
  const ForkGuard fork_guard_;
};

}  // namespace ragfs::redis

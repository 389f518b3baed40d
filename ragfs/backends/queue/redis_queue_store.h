// RedisQueueStore: queues in Redis, for all processes of a service name, under the original's keys (docs/formats.md).
//
// At least once: who takes messages shows every ten seconds that it lives. When it does not for half a minute, one of
// the others, the leader, puts what it has not acknowledged back to the front of the queue. So does a store with what
// it may have taken when the answer was lost. Bounds: none of its own but memory for the ids that are being worked on.
// A child of fork() is another consumer: it has its own instance ID, and starts its heartbeat with its first take().
// Thread-safety: all methods may be called from any thread; no mutex is held while Redis is asked.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "ragfs/backends/queue/queue_store.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/clients/redis/redis_client.h"

namespace ragfs::redis {

class RedisQueueStore final : public QueueStore {
 public:
  struct Times {
    int64_t beat_ms = 10'000;   // between two signs of life, and two looks for what the dead have left
    int64_t alive_ms = 30'000;  // how long a sign counts
    int64_t lost_secs = 10;     // a message that was taken so long ago and never arrived here is not on its way
    int64_t visibility_timeout_secs = 0;  // as in QueueConfig; 0 = who lives keeps what it has taken
  };

  RedisQueueStore(std::shared_ptr<RedisClient> redis, std::string_view service_name)
      : RedisQueueStore(std::move(redis), service_name, Times()) {}
  RedisQueueStore(std::shared_ptr<RedisClient> redis, std::string_view service_name, Times times);
  // What it has not acknowledged is free for others at once.
  ~RedisQueueStore() override;

  Result<void> create(std::string_view queue) override;
  Result<uint64_t> remove(std::string_view queue) override;
  Result<std::vector<std::string>> names() override;
  Result<bool> exists(std::string_view queue) override;
  Result<void> push(std::string_view queue, const QueueMessage& message) override;
  Result<std::optional<QueueMessage>> take(std::string_view queue) override;
  Result<std::optional<QueueMessage>> peek(std::string_view queue) override;
  Result<std::vector<QueueMessage>> messages(std::string_view queue) override;
  Result<QueueStatus> status(std::string_view queue) override;
  Result<void> clear(std::string_view queue) override;
  Result<void> acknowledge(std::string_view queue, std::string_view id) override;

 private:
  std::string key(std::string_view queue, std::string_view what) const;
  std::string alive_key(std::string_view instance) const;
  // Errors: io; not_found when Redis says that there is no such queue.
  Result<RespValue> call(std::initializer_list<std::string_view> words);
  Result<RespValue> run(const RedisScript& script, std::string_view queue, const std::vector<std::string>& keys,
                        const std::vector<std::string>& arguments);
  Result<void> check_exists(std::string_view queue);
  Result<void> empty(std::string_view queue);
  void start_heartbeat();
  void reset_in_child();
  void keep_alive();
  void beat();
  // Puts back what nobody works on; of others only when it `leads`.
  Result<void> recover(const std::string& queue, bool leads);
  // Whether a message that this store took has arrived, or may still.
  Result<bool> is_here(std::string_view queue, std::string_view member);
  Result<bool> lives(std::string_view instance, std::map<std::string, bool, std::less<>>& known);
  void forget(std::string_view queue);

  const std::shared_ptr<RedisClient> redis_;
  const std::string prefix_;  // of all keys
  std::string instance_;      // UUID; changes only during fork()
  const Times times_;
  const RedisScript push_;
  const RedisScript take_;
  const RedisScript acknowledge_;
  const RedisScript clear_;
  const RedisScript lead_;
  const RedisScript put_back_;
  Mutex mutex_;
  CondVar changed_;
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
  std::map<std::string, std::string, std::less<>> taken_ RAGFS_GUARDED_BY(mutex_);  // queue by id
  std::thread keeper_;                                                              // started under mutex_
  const ForkGuard fork_guard_;
};

}  // namespace ragfs::redis

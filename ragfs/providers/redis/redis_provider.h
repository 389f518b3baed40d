// RedisProvider: stores cache objects in Redis or Valkey, in standalone, Sentinel or cluster mode.
//
// Redis replies carry no request ID, and a faulty proxy can drop or reorder them. Two checks detect this:
// - Each stored value ends with an 8-byte hash of its key, which a read verifies.
// - Each write is followed by a PING with a unique token, which the server echoes. A proxy that is recognized as one
//   (is_behind_proxy()), such as twemproxy, gets a plain PING instead. That check is weaker: any PONG satisfies it.
//
// Reads go to primaries unless read_from_replica is set. A replica may still return a deleted value.
// Reads and deletes are retried after a lost connection. A put that was sent is not, because its outcome is unknown.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/clients/redis/executor.h"
#include "ragfs/clients/redis/redis_config.h"
#include "ragfs/provider.h"
#include "ragfs/providers/redis/memory_guard.h"

namespace ragfs::redis {

class RedisProvider final : public CacheProvider {
 public:
  // Connects on first use, so the server may be down at start-up. Errors: config; the message names the field.
  static Result<std::unique_ptr<RedisProvider>> create(RedisConfig config, ServerUse use = ServerUse::cache_only);
  ~RedisProvider() override;

  std::string_view name() const override { return "redis"; }
  // A proxy is recognized only while connecting. From then on, `atomic_put` is 0.
  const ProviderCapabilities& capabilities() const override {
    return is_behind_proxy() ? proxy_capabilities_ : capabilities_;
  }
  std::string node_of(const CacheKey& key) const override { return router_->owner_name(slot_of(key)); }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline) override;
  std::vector<Result<void>> put_many(std::span<const PutItem> items, Deadline deadline) override;
  std::vector<Result<void>> erase_many(std::span<const CacheKey> keys, Deadline deadline) override;
  // Uses MULTI and EXEC. In a cluster it requires hash_tag. Behind a proxy it is not supported.
  Result<void> put_atomic(std::span<const PutItem> items, Deadline deadline) override;
  // Runs SCAN and UNLINK on every primary. A concurrent slot migration can make it fail as unavailable; call it again.
  Result<uint64_t> erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) override;
  // Sends PING to every primary.
  Result<void> health(Deadline deadline) override;
  // Whether the server has been recognized as a proxy, such as twemproxy.
  bool is_behind_proxy() const { return context_.behind_proxy.load(); }
  std::vector<std::string> warnings(Deadline deadline) override;
  std::vector<ProviderMetric> metrics() const override;
  Result<void> close(Deadline deadline) override;

  const RedisStats& stats() const { return context_.stats; }

 private:
  RedisProvider(RedisConfig config, ServerUse use, std::shared_ptr<const TlsContext> tls);

  std::string redis_key(const CacheKey& key) const;
  uint16_t slot_of(const CacheKey& key) const;  // the Redis Cluster hash slot; 0 outside a cluster
  void append_get(std::string& out, const CacheKey& key) const;
  void append_set(std::string& out, const CacheKey& key, const ValueParts& value, const PutOptions& options) const;
  void append_del(std::string& out, const CacheKey& key) const;
  // Extracts the value from a GET reply. Errors: invalid_data if the key hash does not match.
  GetResult extract_value(const CacheKey& key, const RespValue& reply);
  // Returns the commands that follow every write: WAIT or WAITAOF if configured, and PING `token`.
  std::string write_suffix(std::string_view token) const;
  size_t write_suffix_replies() const;
  Result<void> check_write_suffix(std::string_view token, std::span<const RespValue> replies);
  Result<void> check_wait(const RespValue& wait_reply) const;
  // Returns "" behind a proxy.
  std::string next_token();
  // Checks a value of `bytes` for `key`. Errors: invalid_argument, and those of ValueLimit::check().
  Result<void> validate_put(const CacheKey& key, size_t bytes, Deadline deadline);
  // validate_put(), and then MemoryGuard::reserve().
  Result<MemoryGuard::Reservation> admit_put(const CacheKey& key, size_t bytes, Deadline deadline);
  // Sends `commands` followed by the write suffix, and checks the replies to the suffix.
  // `repeatable`: the commands are safe to execute twice, so they are resent after a lost connection.
  Result<std::vector<RespValue>> write(uint16_t slot, std::string commands, size_t reply_count, bool repeatable,
                                       Deadline deadline);
  // Like write(), for a batch with one command per item.
  std::vector<Result<RespValue>> write_many(Executor::Batch batch, Deadline deadline);
  Result<void> check_set_reply(const RespValue& reply);
  Result<void> check_del_reply(const RespValue& reply);
  // Returns how many leading keys fit in one MGET; at least one.
  size_t mget_batch_size(std::span<const CacheKey> keys) const;
  std::vector<GetResult> mget(std::span<const CacheKey> keys, Deadline deadline);
  // Counts a reply that does not match its request, closes the connections to all primaries, and returns the error.
  Error reply_mismatch(std::string_view reason);
  // Errors: those of NodePool::run(), or the first error reply.
  Result<std::vector<RespValue>> run_repeatable(NodePool& pool, std::string_view commands, size_t reply_count,
                                                Deadline deadline);
  // Deletes `keys` from one server, and returns how many existed.
  Result<uint64_t> unlink_keys(NodePool& pool, std::span<const RespValue> keys, Deadline deadline);
  // Deletes the keys that start with `prefix` from one server, and returns their number.
  Result<uint64_t> purge(NodePool& pool, std::string_view prefix, Deadline deadline);

  ClientContext context_;
  std::unique_ptr<Router> router_;
  Executor executor_;
  const std::string key_base_;  // hash tag and key prefix
  const ProviderCapabilities capabilities_;
  const ProviderCapabilities proxy_capabilities_;
  MemoryGuard memory_;
  std::atomic<uint64_t> tokens_{0};
  std::atomic<bool> closed_{false};
};

}  // namespace ragfs::redis

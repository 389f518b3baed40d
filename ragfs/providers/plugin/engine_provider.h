// EngineProvider: a cache provider for engines that need their own SDK: Mooncake, openYuanrong, or any plugin that
// implements include/ragfs/ragfs_engine_v1.h. It calls the engine through a Channel, which runs the plugin in a host
// process or in this process.
//
// - Every value has an integrity tag (value_tag.h), because in some engines a get during a put can return a mixture of
//   the old and the new value. A value with an invalid tag is read once more, then reported as a miss.
// - A get must supply a buffer. Its size comes from a hint for the key; if it is too small, the get is repeated.
// - Duplicate keys in a batch are sent once. For puts, the last value wins.
// - An engine's only transaction, put_if_absent_tx, fails if any of its keys exists. put_atomic() therefore erases its
//   keys first, and readers may briefly miss.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/provider.h"
#include "ragfs/providers/plugin/channel.h"
#include "ragfs/providers/plugin/value_tag.h"

namespace ragfs::engine {

class OffloadDisk;  // manages the directory to which Mooncake offloads objects (offload_disk.h)

class EngineProvider final : public CacheProvider {
 public:
  // Waits up to start_wait_ms for the engine. If it is down, the provider connects later in the background.
  // Errors: config (invalid settings or options, a plugin that cannot be loaded, too small a value size limit, or an
  // unusable disk directory).
  static Result<std::unique_ptr<EngineProvider>> create(EngineConfig config);
  ~EngineProvider() override;

  std::string_view name() const override { return config_.name; }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline) override;
  std::vector<Result<void>> put_many(std::span<const PutItem> items, Deadline deadline) override;
  std::vector<Result<void>> erase_many(std::span<const CacheKey> keys, Deadline deadline) override;
  Result<void> put_atomic(std::span<const PutItem> items, Deadline deadline) override;
  Result<uint64_t> erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) override;
  std::vector<ProviderDisk> disks() const override;
  Result<void> drain_disk(std::string_view directory, int64_t grace_ms, Deadline deadline) override;
  Result<void> attach_disk(std::string_view directory, Deadline deadline) override;
  Result<void> health(Deadline deadline) override;
  std::vector<std::string> warnings(Deadline deadline) override;
  std::vector<ProviderMetric> metrics() const override;
  Result<void> close(Deadline deadline) override;

  const EngineStats& stats() const { return stats_; }

 private:
  // The distinct keys of one call.
  struct Batch;
  EngineProvider(EngineConfig config, std::unique_ptr<OffloadDisk> disk);
  // The key in the engine: `key` preceded by EngineConfig::key_prefix, if that is set.
  std::string stored_key(std::string_view key) const;
  // Errors: invalid_argument.
  static Result<void> check_key(const CacheKey& key);
  // Errors: invalid_argument, too_large.
  Result<void> check_put(const PutItem& item) const;
  // Errors: config if the engine's maximum value size is too small for a cache.
  Result<void> set_capabilities();
  // The size of the buffer for the first attempt to get `key`.
  uint64_t first_buffer_bytes(const CacheKey& key) const;
  // These two read and update size_hints_.
  uint64_t expected_bytes(uint64_t key_hash) const;
  void record_size(uint64_t key_hash, uint64_t size);
  // Gets the items at the indexes in `pending`, and retries those whose buffer was too small. Returns the engine's
  // last error message, as Channel::call() does.
  Result<std::string> fetch(Batch& batch, std::vector<size_t> pending, Deadline deadline);
  // Sends the puts or erases of `batch`. out[i] receives the result of the batch's item indexes[i]. It is left
  // unchanged if indexes[i] is kNotSent, which marks an invalid key or value.
  void write_batch(Op op, Batch& batch, std::span<const size_t> indexes, std::span<Result<void>> out,
                   Deadline deadline);
  Error error_of(const ChannelItem& item, std::string_view message) const;
  Result<void> result_of(const ChannelItem& item, std::string_view message);

  const EngineConfig config_;
  EngineStats stats_;
  const std::unique_ptr<OffloadDisk> disk_;  // nullptr if none is configured; must outlive the channel
  std::unique_ptr<Channel> channel_;
  ProviderCapabilities capabilities_;
  TagKind tag_kind_ = TagKind::all_bytes;
  // log2 of the buffer size that a key last needed, indexed by key hash; 0 = unknown.
  std::array<std::atomic<uint8_t>, 4096> size_hints_{};
};

}  // namespace ragfs::engine

// EmbeddedProvider: the default cache provider. Stores objects in this process's memory, and optionally on local disks.
//
// A memory hit returns a reference to the stored bytes without a copy or a system call. With disks, evicted objects are
// written to disk, and close() writes the rest for the next process. The cache cannot be shared between processes.
//
// After a failed put the key is absent. See MemoryTier::put_atomic() for the guarantees of put_atomic().
//
// Thread-safety: all methods may be called from any thread. Returned Bytes may outlive the provider.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/provider.h"
#include "ragfs/providers/embedded/embedded_config.h"
#include "ragfs/store/memory/memory_tier.h"

namespace ragfs {

class EmbeddedProvider final : public CacheProvider {
 public:
  // Errors: config (see EmbeddedConfig::validate()), full (no address space).
  static Result<std::unique_ptr<EmbeddedProvider>> create(const EmbeddedConfig& config,
                                                          PosixFiles& files = PosixFiles::system());
  // Calls close() with a deadline of one second.
  ~EmbeddedProvider() override;

  std::string_view name() const override { return "embedded"; }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }

  void prefetch(uint64_t key_hash) const noexcept override;
  GetResult get(const CacheKey& key, Deadline deadline) override;
  bool may_hold(uint64_t key_hash) const noexcept override { return memory_->may_hold(key_hash); }
  Bytes get_by_hash(uint64_t key_hash) noexcept override;
  bool is_absent(uint64_t key_hash) noexcept override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline) override;
  std::vector<GetResult> peek_many(std::span<const CacheKey> keys, Deadline deadline) override;
  Result<void> put_atomic(std::span<const PutItem> items, Deadline deadline) override;
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate,
                            Deadline deadline) override;
  // Removes the keys from memory and from the disks.
  Result<uint64_t> erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) override;
  std::vector<ProviderDisk> disks() const override;
  void test_disks(Deadline deadline) override;
  void offload(std::span<const CacheKey> keys, Deadline deadline) override;
  Result<void> drain_disk(std::string_view directory, int64_t grace_ms, Deadline deadline) override;
  Result<void> attach_disk(std::string_view directory, Deadline deadline) override;
  Result<void> health(Deadline deadline) override;
  std::vector<std::string> warnings(Deadline deadline) override;
  std::vector<ProviderMetric> metrics() const override;
  // Frees all memory except the objects that readers still hold.
  Result<void> close(Deadline deadline) override;

  MemoryTier& memory() const { return *memory_; }
  // Returns nullptr if no disks are configured.
  SecondTier* second() const { return second_.get(); }

 private:
  EmbeddedProvider(std::unique_ptr<SecondTier> second, std::unique_ptr<MemoryTier> memory, const Clock& clock);
  MemoryTier::Item item_for(const CacheKey& key, const ValueParts& value, const PutOptions& options) const;

  // Deletes the key from disk. Until the guard is destroyed, the key cannot move between memory and disk.
  // Returns nullopt if no disks are configured.
  std::optional<SecondTier::ChangeGuard> begin_change(const CacheKey& key, Deadline deadline);

  const std::unique_ptr<SecondTier> second_;  // may be null; must outlive memory_, which evicts into it
  const std::unique_ptr<MemoryTier> memory_;
  const Clock& clock_;
  const ProviderCapabilities capabilities_;
  std::atomic<bool> closed_{false};
  std::atomic<bool> purging_{false};  // erase_prefixes() is running; a concurrent call fails with would_block
};

}  // namespace ragfs

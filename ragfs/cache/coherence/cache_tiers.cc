#include "ragfs/cache/coherence/cache_tiers.h"

#include <algorithm>
#include <array>
#include <utility>
#include <vector>

namespace ragfs {

CacheTiers::CacheTiers(std::string_view name_space, std::shared_ptr<CacheProvider> provider, const GuardConfig& guard,
                       std::shared_ptr<CacheProvider> near)
    : keys_(name_space),
      provider_(std::move(provider), guard),
      near_(near ? std::make_unique<NearTier>(std::move(near)) : nullptr) {}

std::optional<size_t> CacheTiers::entry_count() const {
  if (!provider_.capabilities().by_hash || provider_.capabilities().outlives_process) return std::nullopt;
  for (const ProviderMetric& metric : provider_.provider().metrics()) {
    if (metric.name == "dram_objects") return static_cast<size_t>(metric.value);
  }
  return std::nullopt;
}

void CacheTiers::put_near(Stamp stamp, const CacheKey& key, const ValueParts& value, const PutOptions& options) {
  if (near_ && stamp.epoch != 0) near_->put(key, value, options);
}

void CacheTiers::clear_near() {
  if (near_) near_->clear();
}

Result<uint64_t> CacheTiers::purge_account(std::string_view account, Deadline deadline) {
  ++purges_;
  const std::array<std::string, 2> prefixes = keys_.account_prefixes(account);
  Result<uint64_t> erased = provider_.erase_prefixes(prefixes, deadline);
  // Purge the near cache, this process's copies of the provider's entries, even if the provider has failed. Purge it
  // after the provider, because readers could otherwise copy the provider's entries into it again.
  if (near_) near_->erase_if([&](std::string_view key, std::string_view) { return begins_with_any(key, prefixes); });
  return erased;
}

void CacheTiers::note_blocks(const CacheKey& file, uint64_t end) {
  const auto count = static_cast<uint32_t>(std::min(end, kMaxErasedBlocks));
  if (count > block_counts_.get(file.hash())) block_counts_.set(file.hash(), count);
}

void CacheTiers::erase_blocks(const CacheKey& file, Deadline deadline) {
  const uint32_t count = block_counts_.get(file.hash());
  if (count == 0) return;
  block_counts_.set(file.hash(), 0);
  std::vector<CacheKey> keys;
  for (uint32_t index = 0; index < count; ++index) {
    keys.push_back(KeySpace::block_key(file, index));
    if (near_) near_->erase(keys.back());
  }
  (void)provider_.erase_many(keys, deadline);
}

bool CacheTiers::erase_file(const CachePath& at, Deadline deadline) {
  const CacheKey file = key(at, ObjectKind::file);
  // Delete from the provider first. Otherwise a reader could copy the provider's entry into this process's memory (the
  // near cache) again.
  const bool is_erased = provider_.erase(file, deadline).has_value();
  if (near_ != nullptr) near_->erase(file);
  return is_erased;
}

}  // namespace ragfs

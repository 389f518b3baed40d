// NearTier: the near cache, an in-process copy of the entries of a remote provider (docs/internals/cache.md).
//
// It stores the same envelopes (format/envelope.h) as the provider, so its entries are validated in the same way. This
// class only stores entries and counts events. CacheReader validates the entries, and CacheWriter deletes them.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string_view>
#include <vector>

#include "ragfs/base/striped_counters.h"
#include "ragfs/provider.h"

namespace ragfs {

enum class NearCounter : uint8_t {
  hits,      // lookups that found a valid entry
  misses,    // lookups that found no entry
  stale,     // lookups that found an entry that was outdated, had expired, or came from another epoch
  rejected,  // puts that failed: too large, or no room
};
inline constexpr size_t kNearCounterCount = static_cast<size_t>(NearCounter::rejected) + 1;

class NearTier {
 public:
  // `memory` must be an in-process provider (zero_copy) that supports get_by_hash() and erase_if().
  explicit NearTier(std::shared_ptr<CacheProvider> memory);

  // Returns the value whose key has this hash, or empty Bytes if there is none.
  Bytes get_by_hash(uint64_t key_hash) noexcept { return memory_->get_by_hash(key_hash); }
  // Returns the stored value, or counts a miss and returns nullopt. It does not count a hit, because CacheReader does
  // that after it has validated the entry. With `prefetch`, no miss is counted, and the lookup does not protect the
  // entry from eviction.
  std::optional<Bytes> get(const CacheKey& key, bool prefetch = false);
  bool may_hold(uint64_t key_hash) const noexcept { return memory_->may_hold(key_hash); }
  // Stores the value. If that fails, the key is absent afterwards: an earlier value does not remain.
  void put(const CacheKey& key, const ValueParts& value, const PutOptions& options);
  void erase(const CacheKey& key);
  void erase_if(const std::function<bool(std::string_view key, std::string_view value)>& predicate);
  void clear();

  void count(NearCounter counter) noexcept { counters_.add(static_cast<size_t>(counter)); }
  uint64_t read(NearCounter counter) const noexcept { return counters_.read(static_cast<size_t>(counter)); }
  std::vector<ProviderMetric> metrics() const;  // names begin with "near_"

 private:
  const std::shared_ptr<CacheProvider> memory_;
  StripedCounters<kNearCounterCount> counters_;
};

}  // namespace ragfs

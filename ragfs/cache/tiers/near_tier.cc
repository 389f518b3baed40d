#include "ragfs/cache/tiers/near_tier.h"

#include <array>
#include <string>
#include <utility>

#include "ragfs/base/check.h"

namespace ragfs {
namespace {

constexpr std::array<std::string_view, kNearCounterCount> kNames = {"near_hits_total", "near_misses_total",
                                                                    "near_stale_total", "near_rejected_total"};

}  // namespace

NearTier::NearTier(std::shared_ptr<CacheProvider> memory) : memory_(std::move(memory)) {
  RAGFS_DCHECK(memory_->capabilities().zero_copy && memory_->capabilities().by_hash);
}

std::optional<Bytes> NearTier::get(const CacheKey& key, bool prefetch) {
  if (prefetch) return std::move(memory_->peek_many({&key, 1}, Deadline::never()).front()).value_or(std::nullopt);
  GetResult found = memory_->get(key, Deadline::never());
  if (found && found->has_value()) return *std::move(found);
  count(NearCounter::misses);
  return std::nullopt;
}

void NearTier::put(const CacheKey& key, const ValueParts& value, const PutOptions& options) {
  if (!memory_->put(key, value, options, Deadline::never())) count(NearCounter::rejected);
}

void NearTier::erase(const CacheKey& key) {
  (void)memory_->erase(key, Deadline::never());  // the result is ignored, because an erase in memory cannot fail
}

void NearTier::erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate) {
  (void)memory_->erase_if(predicate, Deadline::never());
}

void NearTier::clear() {
  erase_if([](std::string_view, std::string_view) { return true; });
}

std::vector<ProviderMetric> NearTier::metrics() const {
  std::vector<ProviderMetric> metrics;
  for (size_t i = 0; i < kNearCounterCount; ++i) {
    metrics.push_back({std::string(kNames[i]), static_cast<double>(counters_.read(i))});
  }
  for (const ProviderMetric& metric : memory_->metrics()) {
    for (const std::string name : {"capacity_bytes", "bytes", "cached_bytes", "objects", "evictions_total"}) {
      if (metric.name == "dram_" + name) metrics.push_back({"near_" + name, metric.value});
    }
  }
  return metrics;
}

}  // namespace ragfs

#include "ragfs/cache/coherence/cache_tiers.h"

#include <array>
#include <utility>

namespace ragfs {

CacheTiers::CacheTiers(std::string_view name_space, std::shared_ptr<CacheProvider> provider, const GuardConfig& guard,
                       std::shared_ptr<CacheProvider> near)
    : keys_(name_space),
      provider_(std::move(provider), guard),
      near_(near ? std::make_unique<NearTier>(std::move(near)) : nullptr) {}

void CacheTiers::put_near(const BackendDomain& backend, const CacheKey& key, const ValueParts& value,
                          const PutOptions& options) {
  // Entries of a shared backend need revalidation on every read, so CacheReader does not look for them here.
  if (near_ && !backend.use.shared) near_->put(key, value, options, NearCounter::puts);
}

void CacheTiers::clear_near() {
  if (near_) near_->clear();
}

Result<uint64_t> CacheTiers::purge_account(std::string_view account, Deadline deadline) {
  const std::array<std::string, 2> prefixes = keys_.object_prefixes(account);
  Result<uint64_t> erased = provider_.erase_prefixes(prefixes, deadline);
  // The near cache is purged even if the provider failed, and last, so that readers cannot copy the entries back.
  if (near_) near_->erase_if([&](std::string_view key, std::string_view) { return begins_with_any(key, prefixes); });
  return erased;
}

void CacheTiers::detach() noexcept {
  provider_.detach();
  if (near_) near_->close();
}

void CacheTiers::attach(const std::string& incarnation) {
  provider_.attach(incarnation);
  if (near_) near_->open();
}

}  // namespace ragfs

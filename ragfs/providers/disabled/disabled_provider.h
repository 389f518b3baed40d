// DisabledProvider: a provider that stores nothing. Every call except health() and close() fails as unavailable.
//
// It is used when caching is turned off, or when the configured provider fails to start under `failure_mode: bypass`.
// Reads then go to the backend.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <string>
#include <string_view>

#include "ragfs/provider.h"

namespace ragfs {

class DisabledProvider final : public CacheProvider {
 public:
  // `reason` is included in every error message.
  explicit DisabledProvider(std::string reason = "disabled by configuration");

  std::string_view name() const override { return "disabled"; }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }

  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  Result<void> put_atomic(std::span<const PutItem> items, Deadline deadline) override;
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate,
                            Deadline deadline) override;
  Result<void> health(Deadline deadline) override;
  Result<void> close(Deadline deadline) override;

 private:
  std::unexpected<Error> unavailable() const { return fail(ErrorCode::unavailable, "no cache: " + reason_); }

  const ProviderCapabilities capabilities_;
  const std::string reason_;
};

}  // namespace ragfs

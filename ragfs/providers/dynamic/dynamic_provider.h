// DynamicProvider: caches in a library that was written for OpenViking's cache provider `dynamic`.
//
// It passes no TTL, because not every library accepts one; the cache checks expiry itself.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <string>

#include "ragfs/clients/dynamic/provider_library.h"
#include "ragfs/provider.h"

namespace ragfs::dynamic {

class DynamicProvider final : public CacheProvider {
 public:
  // Errors: those of ProviderLibrary::open(); config if the library cannot store values.
  static Result<std::unique_ptr<DynamicProvider>> create(const std::string& file, std::string parameters_json);

  std::string_view name() const override { return "dynamic"; }
  const ProviderCapabilities& capabilities() const override { return kCapabilities; }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  Result<void> health(Deadline deadline) override { return library_->ping(deadline); }
  Result<void> close(Deadline deadline) override { return library_->close(deadline); }

 private:
  static constexpr ProviderCapabilities kCapabilities = {.batch_get = true};
  explicit DynamicProvider(std::unique_ptr<ProviderLibrary> library) : library_(std::move(library)) {}

  const std::unique_ptr<ProviderLibrary> library_;
};

}  // namespace ragfs::dynamic

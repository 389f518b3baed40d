// KeptProvider: an engine that outlives whoever uses it, as a server does, and needs none: one file an object.
//
// For: stress runs of many processes, where a killed process must leave behind all that the engine had confirmed. It
// has no optional ability. Not for: production, or measuring. Deadlines are not looked at: nothing here waits.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <string>

#include "ragfs/provider.h"
#include "tools/stress/atomic_file_store.h"

namespace ragfs::stress {

class KeptProvider final : public CacheProvider {
 public:
  explicit KeptProvider(std::string dir) : files_(std::move(dir)) {}

  std::string_view name() const override { return "kept"; }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  Result<void> health(Deadline deadline) override;
  std::string incarnation() const override { return "kept"; }  // it never loses what it confirmed
  Result<void> close(Deadline deadline) override;

 private:
  const KeptFiles files_;
  const ProviderCapabilities capabilities_;
  std::atomic<bool> closed_{false};
};

}  // namespace ragfs::stress

// FileProvider: a provider that stores each entry in a file, and so outlives the process like a cache server.
//
// Restart tests use it because every acknowledged write survives SIGKILL. It has no optional capabilities, and it
// ignores deadlines and TTLs.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <string>

#include "ragfs/provider.h"
#include "tools/stress/atomic_file_store.h"

namespace ragfs::stress {

class FileProvider final : public CacheProvider {
 public:
  explicit FileProvider(std::string dir) : files_(std::move(dir)) {}

  std::string_view name() const override { return "file"; }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  Result<void> health(Deadline deadline) override;
  Result<void> close(Deadline deadline) override;

 private:
  const AtomicFileStore files_;
  const ProviderCapabilities capabilities_;
  std::atomic<bool> closed_{false};
};

}  // namespace ragfs::stress

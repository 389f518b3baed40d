// Stack: an Instance with one mount at "/", so that a benchmark measures the layers that the product runs.
//
// Thread-safety: fs() and count() may be called from any thread.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "bench/support.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::bench {

// A localfs mount of an existing directory. It does not sync its files, and no entry becomes due for revalidation
// during a run.
MountConfig local_mount(const std::string& directory);

CacheConfig memory_cache(uint64_t dram_bytes);
// The Stack closes `provider`.
CacheConfig custom_cache(std::shared_ptr<CacheProvider> provider);
CacheConfig no_cache();

class Stack {
 public:
  // Each Stack has its own cache, in its own namespace. Prints the instance's warnings, and exits after an error.
  Stack(MountConfig mount, CacheConfig cache);

  FileSystem& fs() const { return instance_->fs(); }
  CacheManager& cache() const { return *instance_->cache(); }
  // Returns a counter of cache_counters.h. Too slow for a timed loop.
  uint64_t count(std::string_view counter) const;

 private:
  TempDirectory state_;
  std::unique_ptr<Instance> instance_;
};

}  // namespace ragfs::bench

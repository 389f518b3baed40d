// ProviderDescriptor: how to open a cache provider, and what the runtime and the commands need to know about it. Unlike
// ProviderCapabilities, it follows from the provider's name, so it is also known if the provider cannot be opened.
// Code outside the setup asks the descriptor for a property, and never compares a provider's name.
//
// Thread-safety: immutable.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/log.h"
#include "ragfs/config.h"
#include "ragfs/config/provider_settings.h"
#include "ragfs/error.h"
#include "ragfs/provider.h"

namespace ragfs {

struct ProviderContext {
  std::shared_ptr<Log> log;              // may be null
  bool shares_redis_with_state = false;  // queues or path locks need room in the Redis server of the cache
};

// The memory that a cache can take in this machine's processes.
struct ProviderMemory {
  uint64_t bytes = 0;
  std::string_view keys;  // names the settings that lower `bytes`
};

struct ProviderDescriptor {
  ProviderSettings settings;

  // Errors: config if the provider is not in this build; those of the provider.
  Result<std::shared_ptr<CacheProvider>> (*open)(const CacheConfig&, const ProviderContext&) = nullptr;
  // Looks for the provider's code, but does not open it. Errors: config, naming the build option or the missing file.
  Result<void> (*check_available)(const CacheConfig&) = [](const CacheConfig&) { return Result<void>(); };
  // The directories that hold cached content. No mount may serve them.
  std::vector<std::string> (*private_directories)(const CacheConfig&) = [](const CacheConfig&) {
    return std::vector<std::string>();
  };
  ProviderMemory (*memory)(const CacheConfig&) = [](const CacheConfig& cache) {
    return ProviderMemory{cache.near_cache_bytes, "near_cache_bytes"};
  };

  // The hints say what the operator should do. They name no host path or server address.
  std::string_view failure_hint = "check the provider's settings, and the store that it connects to";
  // Set if the provider can answer probes while it is full and rejects entries.
  std::string_view full_hint = {};
  // Set if the provider does not take a disk over when another process releases it.
  std::string_view disk_in_use_hint = {};

  bool is_in_process = false;       // entries that are not on a disk end with the process
  bool is_engine = false;           // calls go through a vendor's SDK, which can be slow or hang
  bool uses_redis_server = false;   // the entries are in the server of CacheConfig::redis
  bool reopens_after_fork = false;  // a child of fork() can open the provider a second time
  bool serves_upstream = false;     // OpenViking's own module can keep its cache there too
};

// All providers, including those that this build lacks.
std::span<const ProviderDescriptor> provider_descriptors();

// For any other name, such as that of a program's own provider, the result has the defaults and no `open`.
const ProviderDescriptor& provider_descriptor(std::string_view name);

}  // namespace ragfs

#include "openviking/client/upstream_cache.h"

#include <string>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/features.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/dynamic/provider_library.h"
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs::openviking {

Result<void> invalidate_upstream_entries(const CacheConfig& cache) {
  constexpr int64_t kDeleteTimeoutMs = 2'000;
  // Upstream serves an entry only while this key, the generation of the directory "/", has the value that the entry
  // was stored with. It replaces a missing key with a random value. The suffix is the FNV-1a hash of "/".
  const std::string key = cache.name_space + ":ov:cache:v1:subtree:af63a24c860189fe";
  if (cache.provider == "dynamic") {
    RAGFS_ASSIGN_OR_RETURN(const auto library,
                           dynamic::ProviderLibrary::open(cache.dynamic.library, cache.dynamic.given_params));
    if (!library->supports_values()) return {};  // upstream cannot have cached in it
    return library->erase(key, Deadline::in_ms(kDeleteTimeoutMs));
  }
  if constexpr (feature::kRedis.built) {
    RAGFS_ASSIGN_OR_RETURN(const auto client, open_shared_redis_client(cache));
    // Repeat::yes allows a retry after a lost connection. Deleting the key twice is harmless.
    return drop_value(client->call({"DEL", key}, redis::Repeat::yes, Deadline::in_ms(kDeleteTimeoutMs)));
  }
  return feature::kRedis.missing();
}

}  // namespace ragfs::openviking

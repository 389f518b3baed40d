// Factories that create backends, cache providers and related objects from the configuration.
//
// Only this module knows which backends are in the build. The providers are listed in provider_descriptor.cc.
// Thread-safety: no shared state.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/base/log.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/config.h"
#include "ragfs/encryption/key_ring.h"
#include "ragfs/error.h"
#include "ragfs/provider.h"

namespace ragfs::redis {
class RedisClient;
struct RedisConfig;
}  // namespace ragfs::redis

namespace ragfs {

class MountTable;
struct PathLocksConfig;

// Returns the first secret that is configured: `given`, the environment variable `env`, or `file`. The result is empty
// if there is none. `field` is the configuration key, for error messages.
Result<Secret> read_secret(std::string_view field, const std::string& env, const std::string& file,
                           const std::string& given = {});
// The same for a password or token that a server may not need. Templates pass an empty variable in that case.
Result<Secret> read_optional_secret(std::string_view field, const std::string& env, const std::string& file,
                                    const std::string& given = {});

// Translates the section `redis`, and reads its passwords. Errors: config.
Result<redis::RedisConfig> redis_config(const CacheConfig& cache);

// The backend types in this build.
std::vector<std::string> known_backends();
// All valid provider names, including those that this build lacks.
std::vector<std::string> known_providers();
// The providers that are compiled in or whose plugin is installed.
std::vector<std::string> available_providers();
// Does not open the provider. Errors: config, naming the build option or the missing file.
Result<void> check_provider_available(const CacheConfig& cache);

// If the prefix of an S3 mount or backup was null in ov.conf, sets it to the place that holds the files
// (null_prefix.h), and returns a sentence that names the place. Otherwise returns "". open_backend() does this too, but
// keeps the result to itself. Errors: config if both places hold files; those of the store.
Result<std::string> resolve_null_prefix(MountConfig& mount);

// Queues in Redis use `redis`, or else a new client for the server in `cache`. Errors: config if the backend type is
// unknown or not in this build; those of the backend, such as a missing directory.
Result<std::shared_ptr<Backend>> open_backend(const MountConfig& mount, const CacheConfig& cache,
                                              std::shared_ptr<redis::RedisClient> redis = nullptr);

// A provider with local disks records their mount points in cache.state_dir, unless that is empty (MountCheck).
// Errors: config if the provider is unknown or not in this build; those of the provider.
Result<std::shared_ptr<CacheProvider>> open_provider(const CacheConfig& cache,
                                                     const std::shared_ptr<Log>& log = nullptr);
// The same, but a cache in Redis leaves room for the queues and path locks that `config` keeps there.
Result<std::shared_ptr<CacheProvider>> open_instance_provider(const Config& config, const std::shared_ptr<Log>& log);
bool has_queues_or_locks_in_redis(const Config& config);

// Opens a client for the Redis server in `cache`, for data other than cache entries. Errors: config.
// Unlike a unique_ptr, the result can be destroyed in a build without Redis.
Result<std::shared_ptr<redis::RedisClient>> open_shared_redis_client(const CacheConfig& cache);

// The same for the server of the lock provider `cache`.
Result<std::shared_ptr<redis::RedisClient>> open_lock_redis_client(const Config& config);

// Checks the settings of the Redis servers for the locks and the invalidation log, such as their password variables.
// After an error, `config` no longer names those servers, and is then safe only for reading.
Result<void> remove_unusable_redis(Config& config);

// Selects the LockStore of config.pathlock.provider. The provider `cache` requires `redis`. The provider `filesystem`
// uses the mount table `table` and `shared_backends`, which has, at the same paths, the backends of the mounts that
// other processes can reach.
PathLocksConfig path_locks_config(const Config& config, const std::shared_ptr<MountTable>& table,
                                  const std::shared_ptr<MountTable>& shared_backends,
                                  const std::shared_ptr<redis::RedisClient>& redis);

// Creates the in-process store of the near cache in front of `provider`. Returns nullptr if the near cache is disabled
// or `provider` is itself in this process. Errors: full if the address space cannot be reserved.
Result<std::shared_ptr<CacheProvider>> open_near_memory(const CacheConfig& cache, const CacheProvider& provider);

// Loads the root keys of encrypted mounts. Returns nullptr if none is configured. `log` receives changes of their file.
// Errors: config if the key is unreadable or malformed, or is held by a key service that only OpenViking can query.
Result<std::shared_ptr<const KeyRing>> open_keys(const EncryptionConfig& encryption,
                                                 std::shared_ptr<Log> log = nullptr);

// Opens the configured log. Errors: config.
Result<std::shared_ptr<Log>> open_log(const Config& config);

}  // namespace ragfs

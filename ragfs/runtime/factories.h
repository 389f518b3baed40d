// Factories: a backend or a provider from its section of the configuration, by name.
//
// The only place that knows which kinds this build has. Thread-safety: pure functions.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/log.h"
#include "ragfs/config.h"
#include "ragfs/encryption/key_ring.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/provider.h"

namespace ragfs::redis {
class RedisClient;
}
namespace ragfs::s3 {
struct S3Stats;
}

namespace ragfs {

class MountTable;
struct PathLocksConfig;

// The backend types in this build.
std::vector<std::string> known_backends();
// All valid provider names, including those that this build lacks.
std::vector<std::string> known_providers();
// The providers that are compiled in or whose plugin is installed.
std::vector<std::string> available_providers();
// Does not open the provider. Errors: config, naming the build option or the missing file.
Result<void> check_provider_available(const CacheConfig& cache);

// Errors: config, naming the kind, when it is unknown or not in this build; those of the backend itself, such as a
// directory that does not exist. Queues in Redis use `redis`, or else a new client for the server in `cache`.
Result<std::shared_ptr<FileSystem>> open_backend(const MountConfig& mount, const CacheConfig& cache,
                                                 std::shared_ptr<redis::RedisClient> redis = nullptr);

// What an operator should know of a backend that works, a sentence each. Asks nobody.
std::vector<std::string> warnings_of(const FileSystem& backend);

// What an s3fs asked of its store; nullptr for other backends. Lives as long as the backend.
const s3::S3Stats* s3_stats_of(const FileSystem& backend);

// Errors: config, naming the provider, when it is unknown or not in this build; those of the provider.
Result<std::shared_ptr<CacheProvider>> open_provider(const CacheConfig& cache, std::shared_ptr<Log> log = nullptr);

// Redis itself, where `cache` says it is, for what is kept there besides the cache. Errors: config.
Result<std::unique_ptr<redis::RedisClient>> open_redis_client(const CacheConfig& cache);
// Like open_redis_client(), for callers that are also built without Redis support.
Result<std::shared_ptr<redis::RedisClient>> open_shared_redis_client(const CacheConfig& cache);

// Selects the LeaseStore of config.pathlock.provider. See FileLeaseStore for the two tables. The provider `cache`
// requires `redis`.
PathLocksConfig path_locks_config(const Config& config, std::shared_ptr<MountTable> table,
                                  std::shared_ptr<MountTable> shared_backends,
                                  std::shared_ptr<redis::RedisClient> redis);

// Memory of this process for the near tier in front of `provider`; nullptr where it is turned off or of no use (the
// provider is in this process itself). Errors: full (no address space).
Result<std::shared_ptr<CacheProvider>> open_near_memory(const CacheConfig& cache, const CacheProvider& provider);

// The keys of encrypted mounts; nullptr where no root key is given. Errors: config (it cannot be read, or is none).
Result<std::shared_ptr<const KeyRing>> open_keys(const EncryptionConfig& encryption);

}  // namespace ragfs

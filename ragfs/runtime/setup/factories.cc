#include "ragfs/runtime/setup/factories.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <iterator>
#include <optional>

#include "ragfs/backends/kv/kv_backend.h"
#include "ragfs/backends/local/local_backend.h"
#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/backends/queue/library_commands.h"
#include "ragfs/backends/queue/queue_backend.h"
#include "ragfs/backends/queue/redis_queue_store.h"
#include "ragfs/backends/s3/s3_backend.h"
#include "ragfs/backends/serverinfo/server_info_backend.h"
#include "ragfs/backends/sql/sql_backend.h"
#include "ragfs/base/features.h"
#include "ragfs/base/memory_limit.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/base/secret_text.h"
#include "ragfs/build_config.h"
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/config/loader.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/locks/redis/redis_lock_store.h"
#include "ragfs/providers/disabled/disabled_provider.h"
#include "ragfs/providers/dynamic/dynamic_provider.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "ragfs/providers/plugin/engine_provider.h"
#include "ragfs/providers/redis/redis_provider.h"
#include "ragfs/runtime/setup/engine_configs.h"

namespace ragfs {
namespace {

Durability durability_of(const MountConfig& mount) {
  return parse_durability(mount.durability).value_or(Durability::sync);
}

Result<std::shared_ptr<Backend>> open_localfs(const MountConfig& mount) {
  LocalConfig config;
  config.root_dir = mount.local_dir;
  config.durability = durability_of(mount);
  RAGFS_ASSIGN_OR_RETURN(auto mount_path, Path::parse(mount.path));
  config.mount_path = std::move(mount_path);
  return LocalBackend::open(config);
}

// Lowers the default capacity of a backend in memory, so that clients fill it before they get the process killed.
uint64_t within_memory_limit(uint64_t capacity_bytes) { return std::min(capacity_bytes, memory_limit_bytes() / 4); }

Result<std::shared_ptr<Backend>> open_memfs(const MountConfig& mount) {
  MemConfig config;
  const bool is_default = mount.capacity_bytes == MountConfig().capacity_bytes;
  config.capacity_bytes = is_default ? within_memory_limit(mount.capacity_bytes) : mount.capacity_bytes;
  config.max_entries = static_cast<uint64_t>(mount.max_entries);
  return MemBackend::open(config);
}

Result<std::shared_ptr<Backend>> open_kvfs(const MountConfig& /*mount*/) {
  return std::make_shared<KvBackend>(within_memory_limit(KvBackend::kDefaultCapacityBytes));
}

Result<std::shared_ptr<Backend>> open_queuefs(const MountConfig& mount) {
  QueueConfig config{mount.queue};
  config.capacity_bytes = within_memory_limit(config.capacity_bytes);
  config.durability = durability_of(mount);
  return QueueBackend::open(config);
}

Result<std::shared_ptr<Backend>> open_redis_queues(const QueueSection& queue, const CacheConfig& cache,
                                                   [[maybe_unused]] std::shared_ptr<redis::RedisClient> shared) {
  if constexpr (feature::kRedis.built) {
    Result<std::shared_ptr<redis::CommandRunner>> client = std::move(shared);
    // Commands go through OpenViking's provider library if requested, else through the shared client or a new one.
    if (queue.through_library) {
      client = redis::LibraryCommands::open(cache.dynamic.library, cache.dynamic.given_params);
    } else if (*client == nullptr) {
      client = open_shared_redis_client(cache);
    }
    RAGFS_RETURN_IF_ERROR(client);
    redis::RedisQueueStore::Times times;
    times.visibility_timeout_sec = queue.visibility_timeout_sec;
    return std::make_shared<QueueBackend>(std::make_unique<redis::RedisQueueStore>(
        *std::move(client), queue.service_name.value_or(cache.name_space), times));
  }
  return feature::kRedis.missing();
}

Result<std::shared_ptr<Backend>> open_serverinfofs(const MountConfig& /*mount*/) {
  return std::make_shared<ServerInfoBackend>(RAGFS_VERSION);
}

std::optional<SecondTierConfig> disk_config(const DiskSection& disk) {
  constexpr uint64_t kMinBuckets = 8;
  if (disk.directories.empty()) return std::nullopt;
  SecondTierConfig config;
  for (const std::string& directory : disk.directories) {
    DiskTierConfig tier;
    tier.directory = directory;
    tier.capacity_bytes = disk.capacity_bytes;
    // Eviction removes whole buckets, so a small directory needs smaller ones.
    tier.bucket_bytes = std::min(tier.bucket_bytes, disk.capacity_bytes / kMinBuckets);
    tier.min_free_bytes = disk.min_free_bytes;
    tier.hang_timeout_ms = disk.hang_timeout_ms;
    tier.direct_io = disk.direct_io;
    config.disks.push_back(std::move(tier));
  }
  return config;
}

Result<std::shared_ptr<CacheProvider>> open_embedded(const CacheConfig& cache, const std::shared_ptr<Log>& log) {
  EmbeddedConfig config;
  config.dram_bytes = cache.embedded.effective_dram_bytes(memory_limit_bytes());
  // An object also holds a key and an envelope.
  const uint64_t largest_bytes = std::max(cache.max_file_size_bytes, cache.max_listing_bytes) + 4 * kMaxPathBytes;
  config.max_object_bytes = std::clamp(largest_bytes, config.max_object_bytes, MemoryTierConfig::kMaxObjectBytes);
  config.account_share_percent = static_cast<uint32_t>(cache.embedded.account_share_percent);
  config.disk = disk_config(cache.embedded.disk);
  if (config.disk) config.disk->state_dir = cache.state_dir;
  config.log = [log](std::string_view line) {
    if (log != nullptr) {
      log->write(LogLevel::warn, line);
    } else {
      warn_on_stderr("ragfs", line);
    }
  };
  return EmbeddedProvider::create(config);
}

// Returns the first secret that is configured: `given`, the environment variable `env`, or `file`. The result is empty
// if there is none. `field` is the configuration key, for error messages.
Result<Secret> read_secret(std::string_view field, const std::string& env, const std::string& file,
                           const std::string& given = {}) {
  if (!given.empty()) return Secret(given);
  if (!env.empty()) {
    const char* value = std::getenv(env.c_str());
    if (value != nullptr && *value != '\0') return Secret(value);
    return fail(ErrorCode::config,
                fmt::format("{}_env: the environment variable {} is not set or empty", field, shown_variable(env)));
  }
  if (file.empty()) return Secret();
  Result<Secret> secret = Secret::from_file(file);
  if (!secret) return fail(ErrorCode::config, fmt::format("{}_file: {}", field, secret.error().message));
  return secret;
}

Result<std::shared_ptr<Backend>> open_s3fs(const MountConfig& mount) {
  if constexpr (feature::kS3.built) {
    const S3Section& section = mount.s3;
    RAGFS_ASSIGN_OR_RETURN(auto secret_key,
                           read_secret("s3.secret_access_key", section.secret_access_key_env,
                                       section.secret_access_key_file, section.given_secret_access_key));
    RAGFS_ASSIGN_OR_RETURN(auto token,
                           read_secret("s3.session_token", section.session_token_env, "", section.given_session_token));
    s3::S3Config config{section, std::move(secret_key), token.value()};
    config.confirm_writes = mount.cache;  // only the cache needs it
    config.waits_for_outages = mount.waits_for_outages;
    return s3::S3Backend::open(config);
  }
  return feature::kS3.missing();
}

Result<std::shared_ptr<Backend>> open_sqlfs(const MountConfig& mount) {
  const SqlSection& section = mount.sql;
  RAGFS_ASSIGN_OR_RETURN(
      auto password, read_secret("sql.password", section.password_env, section.password_file, section.given_password));
  SqlConfig config;
  config.database = SqlConfig::Database::sqlite;
  if (section.backend == "postgresql") config.database = SqlConfig::Database::postgresql;
  if (section.backend == "mariadb") config.database = SqlConfig::Database::mariadb;
  // The default db_path is ":memory:". An empty one makes SQLite use a temporary file.
  if (!section.db_path.empty() || section.temporary) config.db_path = section.db_path;
  config.server = {.host = section.host,
                   .port = section.port,
                   .user = section.user,
                   .password = std::move(password),
                   .database = section.database,
                   .tls = section.tls,
                   .ca_file = section.ca_file,
                   .connect_timeout_ms = section.connect_timeout_ms,
                   .stall_timeout_ms = section.stall_timeout_ms};
  config.pool_size = section.pool_size;
  config.busy_timeout_ms = section.busy_timeout_ms;
  config.max_file_bytes = section.max_file_bytes;
  config.durability = durability_of(mount);
  return SqlBackend::open(config);
}

Result<redis::RedisConfig> redis_config(const CacheConfig& cache) {
  const RedisSection& section = cache.redis;
  redis::RedisConfig out;
  out.mode = redis::Mode::standalone;
  if (section.mode == "sentinel") out.mode = redis::Mode::sentinel;
  if (section.mode == "cluster") out.mode = redis::Mode::cluster;
  for (const std::string& text : section.endpoints) {
    RAGFS_ASSIGN_OR_RETURN(auto endpoint, redis::Endpoint::parse(text));
    out.endpoints.push_back(std::move(endpoint));
  }
  RAGFS_ASSIGN_OR_RETURN(auto password, read_secret("redis.password", section.password_env, section.password_file,
                                                    section.given_password));
  RAGFS_ASSIGN_OR_RETURN(auto sentinel, read_secret("redis.sentinel_password", section.sentinel_password_env,
                                                    section.sentinel_password_file, section.given_sentinel_password));
  out.credentials = {section.username, password};
  out.sentinel_credentials = {section.sentinel_username, sentinel};
  out.master_name = section.master_name;
  out.db = section.db;
  out.key_prefix = section.key_prefix;
  out.hash_tag = section.hash_tag;
  out.pool_size = section.pool_size;
  out.connect_timeout_ms = section.connect_timeout_ms;
  out.read_from_replica = section.read_from_replica;
  out.wait_replicas = section.wait_replicas;
  out.wait_aof = section.wait_aof;
  out.wait_timeout_ms = section.wait_timeout_ms;
  out.tls = {section.tls_ca_file, section.tls_cert_file, section.tls_key_file, section.tls_server_name,
             section.tls_insecure_skip_verify};
  return out;
}

Result<std::shared_ptr<CacheProvider>> open_redis_for(const CacheConfig& cache, [[maybe_unused]] redis::ServerUse use) {
  RAGFS_ASSIGN_OR_RETURN(auto config, redis_config(cache));
  if constexpr (feature::kRedis.built) return redis::RedisProvider::create(std::move(config), use);
  return feature::kRedis.missing();
}

Result<std::shared_ptr<CacheProvider>> open_redis(const CacheConfig& cache, const std::shared_ptr<Log>& /*log*/) {
  return open_redis_for(cache, redis::ServerUse::cache_only);
}

Result<std::shared_ptr<CacheProvider>> open_engine(Result<engine::EngineConfig> config, const CacheConfig& cache,
                                                   const std::shared_ptr<Log>& log) {
  RAGFS_RETURN_IF_ERROR(config);
  if (log != nullptr) config->log = [log](std::string_view line) { log->write(LogLevel::warn, line); };
  if (cache.waits_for_engine || cache.failure_mode == "strict") config->start_wait_ms += config->connect_timeout_ms;
  return engine::EngineProvider::create(*std::move(config));
}

Result<std::shared_ptr<CacheProvider>> open_mooncake(const CacheConfig& cache, const std::shared_ptr<Log>& log) {
  return open_engine(mooncake_engine(cache.mooncake, cache.state_dir), cache, log);
}

Result<std::shared_ptr<CacheProvider>> open_yuanrong(const CacheConfig& cache, const std::shared_ptr<Log>& log) {
  const YuanrongSection& section = cache.yuanrong;
  RAGFS_ASSIGN_OR_RETURN(auto token, read_secret("yuanrong.token", section.token_env, section.token_file));
  RAGFS_ASSIGN_OR_RETURN(auto key, read_secret("yuanrong.secret_key", section.secret_key_env, section.secret_key_file));
  return open_engine(yuanrong_engine(section, {token, key}), cache, log);
}

Result<std::shared_ptr<CacheProvider>> open_dynamic(const CacheConfig& cache, const std::shared_ptr<Log>& /*log*/) {
  const DynamicSection& section = cache.dynamic;
  Result<std::string> parameters = section.given_params;
  if (parameters->empty()) parameters = section.params_file.empty() ? "{}" : read_secret_file(section.params_file);
  if (!parameters) return fail(ErrorCode::config, "dynamic.params_file: " + parameters.error().message);
  return dynamic::DynamicProvider::create(section.library, *std::move(parameters));
}

Result<std::shared_ptr<CacheProvider>> open_disabled(const CacheConfig&, const std::shared_ptr<Log>&) {
  return std::make_shared<DisabledProvider>();
}

struct BackendType {
  const char* name;
  Result<std::shared_ptr<Backend>> (*open)(const MountConfig&);
  bool built = true;
};
constexpr BackendType kBackends[] = {{"localfs", open_localfs},
                                     {"memfs", open_memfs},
                                     {"s3fs", open_s3fs, feature::kS3.built},
                                     {"sqlfs", open_sqlfs},
                                     {"kvfs", open_kvfs},
                                     {"queuefs", open_queuefs},
                                     {"serverinfofs", open_serverinfofs}};

struct Provider {
  const char* name;
  Result<std::shared_ptr<CacheProvider>> (*open)(const CacheConfig&, const std::shared_ptr<Log>&);
};
constexpr Provider kProviders[] = {{"embedded", open_embedded}, {"redis", open_redis},     {"mooncake", open_mooncake},
                                   {"yuanrong", open_yuanrong}, {"dynamic", open_dynamic}, {"disabled", open_disabled}};

}  // namespace

std::vector<std::string> known_backends() {
  std::vector<std::string> names;
  for (const BackendType& backend : kBackends) {
    if (backend.built) names.emplace_back(backend.name);
  }
  return names;
}

std::vector<std::string> known_providers() {
  std::vector<std::string> names;
  for (const Provider& provider : kProviders) names.emplace_back(provider.name);
  return names;
}

std::vector<std::string> available_providers() {
  std::vector<std::string> names = known_providers();
  std::erase_if(names, [](const std::string& name) {
    CacheConfig cache;
    cache.provider = name;
    return !check_provider_available(cache);
  });
  return names;
}

Result<void> check_provider_available(const CacheConfig& cache) {
  if (cache.provider == "redis" && !feature::kRedis.built) return feature::kRedis.missing();
  const std::string& library = cache.dynamic.library;
  if (cache.provider == "dynamic" && !library.empty() && ::access(library.c_str(), R_OK) != 0) {
    return fail(ErrorCode::config, fmt::format("provider library {}: is missing or not readable", library));
  }
  return check_engine_files(cache);
}

Result<std::shared_ptr<Backend>> open_backend(const MountConfig& mount, const CacheConfig& cache,
                                              std::shared_ptr<redis::RedisClient> redis) {
  if (mount.custom_backend != nullptr) return mount.custom_backend;
  if (mount.type == "queuefs" && mount.queue.in_redis) return open_redis_queues(mount.queue, cache, std::move(redis));
  for (const BackendType& backend : kBackends) {
    if (mount.type == backend.name) return backend.open(mount);
  }
  return fail(ErrorCode::config, fmt::format("backend \"{}\" is not in this build; available: {}", mount.type,
                                             fmt::join(known_backends(), ", ")));
}

Result<std::shared_ptr<CacheProvider>> open_provider(const CacheConfig& cache, const std::shared_ptr<Log>& log) {
  if (cache.custom_provider != nullptr) return cache.custom_provider;
  for (const Provider& provider : kProviders) {
    if (cache.provider == provider.name) return provider.open(cache, log);
  }
  return fail(ErrorCode::config, fmt::format("cache provider \"{}\" is not in this build; available: {}",
                                             cache.provider, fmt::join(available_providers(), ", ")));
}

bool has_queues_or_locks_in_redis(const Config& config) {
  const auto is_in_redis = [](const MountConfig& mount) { return mount.queue.in_redis; };
  return config.pathlock.provider == "cache" || std::ranges::any_of(config.mounts, is_in_redis);
}

Result<std::shared_ptr<CacheProvider>> open_instance_provider(const Config& config, const std::shared_ptr<Log>& log) {
  // The provider itself detects the queues that are mounted later, as in the Python module.
  const bool is_redis = config.cache.provider == "redis" && config.cache.custom_provider == nullptr;
  if (is_redis && (has_queues_or_locks_in_redis(config) || has_ov_queues_in_provider(config))) {
    return open_redis_for(config.cache, redis::ServerUse::with_queues_or_locks);
  }
  return open_provider(config.cache, log);
}

Result<std::shared_ptr<redis::RedisClient>> open_shared_redis_client(const CacheConfig& cache) {
  RAGFS_ASSIGN_OR_RETURN(auto config, redis_config(cache));
  if constexpr (feature::kRedis.built) return redis::RedisClient::create(std::move(config));
  return feature::kRedis.missing();
}

PathLocksConfig path_locks_config(const Config& config, const std::shared_ptr<MountTable>& table,
                                  const std::shared_ptr<MountTable>& shared_backends,
                                  [[maybe_unused]] const std::shared_ptr<redis::RedisClient>& redis) {
  const PathLockConfig& pathlock = config.pathlock;
  const auto expire_ms = static_cast<int64_t>(pathlock.lock_expire_secs * 1000);
  PathLocksConfig locks;
  locks.expire_ms = expire_ms;
  if (pathlock.provider == "filesystem") {
    locks.make_store = [=] { return std::make_unique<FileLockStore>(table, shared_backends, expire_ms); };
  }
  if constexpr (feature::kRedis.built) {  // otherwise validation has rejected the provider
    if (pathlock.provider == "cache") {
      const std::string service = pathlock.service_name.empty() ? config.cache.name_space : pathlock.service_name;
      locks.make_store = [=] { return std::make_unique<RedisLockStore>(redis, service, expire_ms); };
    }
  }
  return locks;
}

Result<std::shared_ptr<Log>> open_log(const Config& config) {
  auto log = Log::open(config.log);
  if (!log) return fail(ErrorCode::config, fmt::format("{}: {}", config.place("log.file"), log.error().text()));
  return log;
}

Result<std::shared_ptr<const KeyRing>> open_keys(const EncryptionConfig& encryption, std::shared_ptr<Log> log) {
  if (!encryption.given()) return std::shared_ptr<const KeyRing>();
  if (!encryption.key_service.empty()) {
    return fail(ErrorCode::config, fmt::format("encryption.provider: only OpenViking can fetch the root key from {}, "
                                               "so the ragfs command cannot open these files",
                                               encryption.key_service));
  }
  const bool is_file = encryption.root_key_env.empty();
  RAGFS_ASSIGN_OR_RETURN(const Secret text, read_secret("encryption.root_key", encryption.root_key_env, ""));
  auto keys = is_file ? KeyRing::load(encryption.root_key_file, std::move(log)) : KeyRing::parse(text.value());
  if (!keys) {
    return fail(ErrorCode::config,
                fmt::format("encryption.root_key_{}: {}", is_file ? "file" : "env", keys.error().message));
  }
  return std::shared_ptr<const KeyRing>(*std::move(keys));
}

Result<std::shared_ptr<CacheProvider>> open_near_memory(const CacheConfig& cache, const CacheProvider& provider) {
  if (cache.near_cache_bytes == 0 || provider.capabilities().zero_copy) return std::shared_ptr<CacheProvider>();
  EmbeddedConfig config;
  config.dram_bytes = cache.near_cache_bytes;
  auto created = EmbeddedProvider::create(config);
  if (!created) {
    return fail(created.error().code, fmt::format("near_cache_bytes: {}", created.error().message));
  }
  return std::shared_ptr<CacheProvider>(std::move(*created));
}

}  // namespace ragfs

#include "ragfs/runtime/setup/factories.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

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
#include "ragfs/backends/s3/features/tree_location.h"
#include "ragfs/backends/s3/s3_backend.h"
#include "ragfs/backends/serverinfo/server_info_backend.h"
#include "ragfs/backends/sql/sql_backend.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/features.h"
#include "ragfs/base/memory_limit.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/base/secret_text.h"
#include "ragfs/base/slack.h"
#include "ragfs/build_config.h"
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/config/loader.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/locks/redis/redis_lock_store.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "ragfs/runtime/setup/provider_descriptor.h"
#include "ragfs/runtime/tree/openviking_finder.h"

namespace ragfs {
namespace {

Durability durability_of(const MountConfig& mount) {
  return parse_durability(mount.durability).value_or(Durability::sync);
}

Result<std::shared_ptr<Backend>> open_localfs(const MountConfig& mount) {
  LocalConfig config;
  config.root_dir = mount.local_dir;
  config.closes_in_background = true;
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
  if (!mount.is_persistent()) config.db_path.clear();  // selects the store in memory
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

}  // namespace

Result<Secret> read_secret(std::string_view field, const std::string& env, const std::string& file,
                           const std::string& given) {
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

Result<Secret> read_optional_secret(std::string_view field, const std::string& env, const std::string& file,
                                    const std::string& given) {
  const char* const value = std::getenv(env.c_str());
  return value != nullptr && *value == '\0' ? Secret(given) : read_secret(field, env, file, given);
}

namespace {

[[maybe_unused]] Result<s3::S3Config> s3_config_of(const MountConfig& mount) {
  const S3Section& section = mount.s3;
  RAGFS_ASSIGN_OR_RETURN(auto secret_key, read_secret("s3.secret_access_key", section.secret_access_key_env,
                                                      section.secret_access_key_file, section.given_secret_access_key));
  RAGFS_ASSIGN_OR_RETURN(
      auto token, read_optional_secret("s3.session_token", section.session_token_env, "", section.given_session_token));
  s3::S3Config config{section, std::move(secret_key), token.value()};
  config.confirm_writes = mount.cache;  // only the cache needs it
  config.waits_for_outages = mount.waits_for_outages;
  if (section.writes_plain_keys) {
    MountConfig at_root = mount;
    at_root.path = "/";  // the backend's paths are relative to its mount
    if (const std::shared_ptr<OpenVikingFinder> finder = OpenVikingFinder::of(at_root, Config())) {
      config.count_plain_names = std::bind_front(&OpenVikingFinder::count_outer_names, finder);
    }
  }
  return config;
}

Result<std::shared_ptr<Backend>> open_s3fs(const MountConfig& mount) {
  if constexpr (feature::kS3.built) {
    MountConfig resolved = mount;
    RAGFS_RETURN_IF_ERROR(resolve_null_prefix(resolved));
    RAGFS_ASSIGN_OR_RETURN(const s3::S3Config config, s3_config_of(resolved));
    return s3::S3Backend::open(config);
  }
  return feature::kS3.missing();
}

Result<std::shared_ptr<Backend>> open_sqlfs(const MountConfig& mount) {
  const SqlSection& section = mount.sql;
  RAGFS_ASSIGN_OR_RETURN(auto password, read_optional_secret("sql.password", section.password_env,
                                                             section.password_file, section.given_password));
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

Result<std::shared_ptr<CacheProvider>> open_configured_provider(const CacheConfig& cache,
                                                                const ProviderContext& context) {
  if (cache.custom_provider != nullptr) return cache.custom_provider;
  const ProviderDescriptor& provider = provider_descriptor(cache.provider);
  if (provider.open != nullptr) return provider.open(cache, context);
  return fail(ErrorCode::config, fmt::format("cache provider \"{}\" is not in this build; available: {}",
                                             cache.provider, fmt::join(available_providers(), ", ")));
}

}  // namespace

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
  RAGFS_ASSIGN_OR_RETURN(auto password, read_optional_secret("redis.password", section.password_env,
                                                             section.password_file, section.given_password));
  out.credentials = {.username = section.username, .password = password, .may_be_empty = !section.password_env.empty()};
  if (out.mode == redis::Mode::sentinel) {
    RAGFS_ASSIGN_OR_RETURN(auto sentinel,
                           read_optional_secret("redis.sentinel_password", section.sentinel_password_env,
                                                section.sentinel_password_file, section.given_sentinel_password));
    out.sentinel_credentials = {.username = section.sentinel_username,
                                .password = sentinel,
                                .may_be_empty = !section.sentinel_password_env.empty()};
  }
  out.master_name = section.master_name;
  out.db = section.db;
  out.key_prefix = section.key_prefix;
  out.hash_tag = section.hash_tag;
  out.pool_size = section.pool_size;
  out.connect_timeout_ms = with_slack_if_default(section.connect_timeout_ms, RedisSection().connect_timeout_ms);
  out.read_from_replica = section.read_from_replica;
  out.wait_replicas = section.wait_replicas;
  out.wait_aof = section.wait_aof;
  out.wait_timeout_ms = section.wait_timeout_ms;
  out.tls = {section.tls_ca_file, section.tls_cert_file, section.tls_key_file, section.tls_server_name,
             section.tls_insecure_skip_verify};
  return out;
}

std::vector<std::string> known_backends() {
  std::vector<std::string> names;
  for (const BackendType& backend : kBackends) {
    if (backend.built) names.emplace_back(backend.name);
  }
  return names;
}

std::vector<std::string> known_providers() {
  std::vector<std::string> names;
  for (const ProviderDescriptor& provider : provider_descriptors()) names.emplace_back(provider.settings.name);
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
  return provider_descriptor(cache.provider).check_available(cache);
}

Result<std::string> resolve_null_prefix(MountConfig& mount) {
  if (!mount.s3.prefix_is_null) return "";
  if constexpr (feature::kS3.built) {
    RAGFS_ASSIGN_OR_RETURN(const s3::S3Config config, s3_config_of(mount));
    RAGFS_ASSIGN_OR_RETURN(const std::unique_ptr<s3::S3Backend> backend, s3::S3Backend::open(config));
    const s3::TreeKind kind = mount.name.empty() ? s3::TreeKind::primary : s3::TreeKind::backup;
    RAGFS_ASSIGN_OR_RETURN(const bool is_at_root, s3::is_tree_at_bucket_root(backend->bucket(), kind));
    if (is_at_root) mount.s3.prefix.clear();
  }
  mount.s3.prefix_is_null = false;
  const std::string& prefix = mount.s3.prefix;
  return fmt::format("the null prefix has selected {} of the bucket {}; set the prefix to \"{}\" to keep that place",
                     prefix.empty() ? "the root" : "the directory " + prefix + "/", mount.s3.bucket,
                     prefix.empty() ? "" : prefix + "/");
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
  return open_configured_provider(cache, {.log = log});
}

bool has_queues_or_locks_in_redis(const Config& config) {
  const auto is_in_redis = [](const MountConfig& mount) { return mount.queue.in_redis; };
  const bool has_locks = config.pathlock.provider == "cache" && !config.pathlock.redis;
  return has_locks || std::ranges::any_of(config.mounts, is_in_redis);
}

Result<std::shared_ptr<redis::RedisClient>> open_lock_redis_client(const Config& config) {
  CacheConfig settings;
  settings.redis = config.pathlock.redis.value_or(config.cache.redis);
  return open_shared_redis_client(settings);
}

Result<void> remove_unusable_redis(Config& config) {
  const auto check = [](const RedisSection& server) {
    CacheConfig settings;
    settings.redis = server;
    return drop_value(redis_config(settings));
  };
  Result<void> usable;
  if (config.pathlock.provider == "cache") usable = check(config.pathlock.redis.value_or(config.cache.redis));
  if (usable && !config.cache.coordination.redis.endpoints.empty()) usable = check(config.cache.coordination.redis);
  if (usable) return usable;
  config.pathlock.provider = "memory";
  config.cache.coordination.redis.endpoints.clear();
  // A cache needs the invalidation log that the other processes use.
  if (config.cache.coordination_redis() == nullptr) config.cache.enabled = false;
  return usable;
}

Result<std::shared_ptr<CacheProvider>> open_instance_provider(const Config& config, const std::shared_ptr<Log>& log) {
  // The provider itself detects the queues that are mounted later, as in the Python module.
  const bool has_state = has_queues_or_locks_in_redis(config) || has_ov_state_in_provider(config);
  return open_configured_provider(config.cache, {.log = log, .shares_redis_with_state = has_state});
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
  if (!encryption.given_root_key.empty()) return KeyRing::parse(encryption.given_root_key);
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

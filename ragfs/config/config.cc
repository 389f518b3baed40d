#include "ragfs/config.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>
#include <string_view>

#include "ragfs/backend.h"
#include "ragfs/base/features.h"
#include "ragfs/base/secret_text.h"
#include "ragfs/clients/redis/redis_config.h"
#include "ragfs/config/backup_rules.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/provider_settings.h"
#include "ragfs/config/storage_location.h"
#include "ragfs/path.h"

namespace ragfs {
namespace {

const std::string kCachePrefix = "storage.agfs.cache.";
constexpr uint64_t kMinNearCacheBytes = 1 << 20;
const std::string kMountsKey = "storage.agfs.mounts";
constexpr std::string_view kAddressKeys[] = {"endpoint", "bucket", "host", "address", "master_server_addr"};

// Checks the rules that involve several fields, and collects one message per problem.
class Validator {
 public:
  explicit Validator(const Config& config) : config_(config) {}

  Result<void> run() {
    check_misplaced_secrets();
    if (problems_.empty()) check_rules();  // their messages quote values
    if (problems_.empty()) return {};
    return fail(ErrorCode::config, fmt::format("{}", fmt::join(problems_, "\n")));
  }

 private:
  void check_rules() {
    check_features();
    check_mounts();
    check_cache();
    check_redis(config_.cache.redis, kCachePrefix + "redis.");
    if (const RedisSection& redis = config_.cache.coordination.redis; !redis.endpoints.empty()) {
      check_redis(redis, kCachePrefix + "coordination.redis.");
    }
    check_engines();
    check_dynamic();
    check_secret_source("storage.agfs.encryption.root_key_env", config_.encryption.root_key_env,
                        config_.encryption.root_key_file);
    check_server();
  }

  // Addresses and names appear in errors, logs and reports, so they must not contain secrets.
  void check_misplaced_secrets() {
    visit_fields(config_section(), &config_, "", [&](const std::string& key, const Field& field, const void* owner) {
      if (field.kind != FieldKind::text) return;
      const std::string& text = *static_cast<const std::string*>(field.member_of(owner));
      const bool is_address = std::ranges::count(kAddressKeys, field.name) > 0;
      if (is_address ? address_has_credentials(text) : url_has_credentials(text)) {
        add_problem(key, "contains a user, password or URL parameter; credentials have their own keys");
      }
    });
  }

  void add_problem(const std::string& field, std::string_view message) {
    problems_.push_back(fmt::format("{}: {}", config_.place(field), message));
  }

  void check_secret_source(const std::string& env_field, const std::string& env, const std::string& file) {
    if (env.empty() || file.empty()) return;
    add_problem(env_field, "both an environment variable and a file are set; remove one of them");
  }

  void require(const feature::Feature& needed, const std::string& field) {
    if (!needed.built) add_problem(field, needed.missing_message());
  }

  void check_features() {
    if (config_.cache.enabled && config_.cache.provider == "redis") require(feature::kRedis, kCachePrefix + "provider");
    if (!config_.cache.coordination.redis.endpoints.empty()) {
      require(feature::kRedis, kCachePrefix + "coordination.redis");
    }
    if (config_.pathlock.provider == "cache") require(feature::kRedis, "storage.agfs.pathlock.provider");
    if (config_.server != ServerConfig()) require(feature::kServer, "server");
    if (!config_.python.metrics_listen.empty()) require(feature::kServer, "python.metrics_listen");
  }

  void check_mounts() {
    if (config_.mounts.empty() && !config_.mounts_come_later) {
      add_problem(kMountsKey,
                  "is empty; add at least one mount, such as [{path: /, type: localfs, local_dir: ./data}]. "
                  "For the files of OpenViking, use --config ov.conf");
    }
    std::set<std::string> paths;
    std::set<std::pair<size_t, size_t>> reported_backups;  // so that one mistake is not reported twice
    LocationIndex locations;
    for (size_t i = 0; i < config_.mounts.size(); ++i) {
      const MountConfig& mount = config_.mounts[i];
      const std::string field = fmt::format("{}[{}]", kMountsKey, i);
      const auto path = Path::parse(mount.path);
      if (!path) {
        add_problem(field + ".path", path.error().message);
        continue;
      }
      if (!paths.insert(path->text()).second) {
        add_problem(field + ".path", fmt::format("{} is mounted twice", path->text()));
      }
      const std::string location = storage_location(mount);
      if (const std::optional<size_t> other = locations.find_overlap(location)) {
        add_problem(field,
                    fmt::format("the storage of {} overlaps that of {}; mount only the outer directory or prefix",
                                mount.path, config_.mounts[*other].path));
      }
      locations.add(location, i);
      check_storage(mount, field);
      for (size_t j = 0; j < mount.backups.size(); ++j) {
        const size_t problems_before = problems_.size();
        check_storage(mount.backups[j], fmt::format("{}.backups[{}]", field, j));
        if (problems_.size() > problems_before) reported_backups.emplace(i, j);
      }
    }
    for (const InvalidBackup& problem : check_backups(config_.mounts)) {
      if (reported_backups.contains({problem.mount, problem.backup})) continue;
      add_problem(fmt::format("{}[{}].backups[{}]", kMountsKey, problem.mount, problem.backup), problem.message);
    }
  }

  // For a mount or a backup.
  void check_storage(const MountConfig& mount, const std::string& field) {
    if (mount.type == "s3fs") require(feature::kS3, field + ".type");
    if (mount.sql.backend == "postgresql") require(feature::kPostgres, field + ".sql.backend");
    if (mount.sql.backend == "mariadb") require(feature::kMariadb, field + ".sql.backend");
    if (mount.queue.in_redis) require(feature::kRedis, field + ".queue.in_redis");
    if (mount.type == "localfs" && mount.local_dir.empty()) {
      add_problem(field + ".local_dir", "is missing; localfs needs the directory to mount");
    }
    const MountConfig defaults;
    check_mount_type("localfs", mount, field + ".local_dir", !mount.local_dir.empty());
    if (!mount.is_persistent() && !mount.durability.empty() && mount.durability != "none") {
      add_problem(field + ".durability",
                  fmt::format("{} cannot be guaranteed: this {} keeps its data in memory; remove the key",
                              mount.durability, mount.type));
    }
    if ((mount.type == "custom") != (mount.custom_backend != nullptr)) {
      add_problem(field + ".type", "must be custom if, and only if, the program sets custom_backend");
    }
    check_mount_type("s3fs", mount, field + ".s3", mount.s3 != defaults.s3);
    if (mount.type == "s3fs") check_s3(mount.s3, field + ".s3.");
    check_mount_type("memfs", mount, field + ".capacity_bytes", mount.capacity_bytes != defaults.capacity_bytes);
    check_mount_type("memfs", mount, field + ".max_entries", mount.max_entries != defaults.max_entries);
    check_mount_type("sqlfs", mount, field + ".sql", mount.sql != defaults.sql);
    check_mount_type("queuefs", mount, field + ".queue", mount.queue != defaults.queue);
    if (mount.type == "sqlfs") check_sql(mount.sql, field + ".sql.");
    if (mount.type == "queuefs" && mount.queue.db_path.empty() && !mount.queue.in_redis) {
      add_problem(
          field + ".queue.db_path",
          "is missing; set an SQLite file or `in_redis: true`, or \":memory:\" for messages that are lost at exit");
    }
  }

  void check_s3(const S3Section& s3, const std::string& field) {
    if (s3.bucket.empty()) add_problem(field + "bucket", "is missing; s3fs needs a bucket");
    const std::string& encryption = s3.server_side_encryption;
    if (!encryption.empty() && encryption != "AES256" && encryption != "aws:kms" && encryption != "aws:kms:dsse") {
      add_problem(field + "server_side_encryption", "must be AES256, aws:kms or aws:kms:dsse");
    }
    const bool has_secret = !s3.secret_access_key_env.empty() || !s3.secret_access_key_file.empty();
    check_secret_source(field + "secret_access_key_env", s3.secret_access_key_env, s3.secret_access_key_file);
    if (has_secret == s3.access_key_id.empty() && s3.given_secret_access_key.empty()) {
      add_problem(field + "access_key_id", "must be set together with secret_access_key_env or secret_access_key_file");
    }
  }

  void check_sql(const SqlSection& sql, const std::string& field) {
    const SqlSection defaults;
    check_secret_source(field + "password_env", sql.password_env, sql.password_file);
    if (sql.backend == "sqlite") {
      if (sql.host != defaults.host || !sql.database.empty() || !sql.user.empty()) {
        add_problem(field + "backend", "sqlite takes no host, user or database; set backend to postgresql or mariadb");
      } else if (sql.db_path.empty()) {
        add_problem(
            field + "db_path",
            "is missing; set an SQLite file or another backend, or \":memory:\" for files that are lost at exit");
      }
      return;
    }
    if (!sql.db_path.empty()) {
      add_problem(field + "db_path", fmt::format("applies only to sqlite, not to {}", sql.backend));
    }
    if (sql.database.empty()) add_problem(field + "database", "is missing; set the name of the database");
    if (sql.user.empty()) add_problem(field + "user", "is missing; set the database user");
  }

  // Rejects a key for another mount type, which would otherwise be silently ignored.
  void check_mount_type(const std::string& type, const MountConfig& mount, const std::string& field, bool given) {
    if (given && mount.type != type) {
      add_problem(field, fmt::format("applies only to type {}, not to {}", type, mount.type));
    }
  }

  void check_names(const std::string& field, const std::vector<std::string>& list) {
    for (const std::string& name : list) {
      if (name.find('/') != std::string::npos) {
        add_problem(field,
                    fmt::format("\"{}\" is not allowed in this list; a file name without '/' is expected", name));
      }
    }
  }

  void check_prefixes(const std::string& field, const std::vector<std::string>& list) {
    for (const std::string& prefix : list) {
      const auto path = Path::parse(prefix);
      if (!path) add_problem(field, fmt::format("\"{}\": {}", prefix, path.error().message));
    }
  }

  void check_cache() {
    const CacheConfig& cache = config_.cache;
    if (cache.negative.ttl_ms > 0 && cache.negative.ttl_ms < 100) {
      add_problem(kCachePrefix + "negative.ttl_ms",
                  fmt::format("{} is not allowed; 0 (off) or 100 to 1000 ms is expected", cache.negative.ttl_ms));
    }
    if (cache.near_cache_bytes > 0 && cache.near_cache_bytes < kMinNearCacheBytes) {
      add_problem(kCachePrefix + "near_cache_bytes",
                  fmt::format("{} is not allowed; 0 (off) or at least 1MiB is expected", cache.near_cache_bytes));
    }
    if (cache.name_space.size() > 255) add_problem(kCachePrefix + "namespace", "is longer than 255 bytes");
    check_names(kCachePrefix + "negative.names", cache.negative.names);
    check_names(kCachePrefix + "preferred_names", cache.preferred_names);
    check_prefixes(kCachePrefix + "cacheable_prefixes", cache.cacheable_prefixes);
    check_prefixes(kCachePrefix + "bypass_prefixes", cache.bypass_prefixes);
    check_prefixes(kCachePrefix + "permission_dependent_prefixes", cache.permission_dependent_prefixes);
    check_prefixes(kCachePrefix + "negative_only_prefixes", cache.negative_only_prefixes);
    if (!cache.negative_only_prefixes.empty() && cache.negative.ttl_ms == 0) {
      add_problem(kCachePrefix + "negative_only_prefixes", "needs negative.ttl_ms; without it nothing is cached");
    }
    check_prefixes(kCachePrefix + "no_prefetch_prefixes", cache.no_prefetch_prefixes);
    const uint64_t dram_bytes = cache.embedded.dram_bytes;
    if (dram_bytes != 0 && dram_bytes < 1 << 20) {
      add_problem(kCachePrefix + "embedded.dram_bytes",
                  fmt::format("{} is not allowed; 0 (automatic) or at least 1048576 is expected", dram_bytes));
    } else if (cache.provider == "embedded" && dram_bytes != 0 && cache.max_file_size_bytes > dram_bytes) {
      add_problem(kCachePrefix + "max_file_size_bytes",
                  fmt::format("{} is not allowed; at most embedded.dram_bytes ({}) is expected",
                              cache.max_file_size_bytes, dram_bytes));
    }
  }

  void check_redis(const RedisSection& redis, const std::string& field) {
    check_secret_source(field + "password_env", redis.password_env, redis.password_file);
    check_secret_source(field + "sentinel_password_env", redis.sentinel_password_env, redis.sentinel_password_file);
    if (redis.endpoints.empty()) add_problem(field + "endpoints", "is empty; add at least one server");
    bool tls = false;
    for (const std::string& endpoint : redis.endpoints) {
      tls = tls || endpoint.starts_with("rediss://");
      if (endpoint.find('@') != std::string::npos) {
        add_problem(field + "endpoints", "contains a user or password; use username and password_env instead");
      } else if (const auto parsed = ragfs::redis::Endpoint::parse(endpoint); !parsed) {
        add_problem(field + "endpoints", parsed.error().message);
      }
    }
    if (redis.tls_insecure_skip_verify && !tls) {
      add_problem(field + "tls_insecure_skip_verify", "true needs rediss:// endpoints");
    }
    if (redis.tls_cert_file.empty() != redis.tls_key_file.empty()) {
      add_problem(field + "tls_cert_file", "must be set together with tls_key_file");
    }
    if (redis.mode == "cluster" && redis.read_from_replica) {
      add_problem(field + "read_from_replica", "true is not supported in mode cluster");
    }
    if (redis.mode == "sentinel" && redis.master_name.empty()) {
      add_problem(field + "master_name", "is missing; mode sentinel needs it");
    }
    if (redis.mode == "cluster" && redis.db != 0) {
      add_problem(field + "db", fmt::format("{} is not allowed; a cluster has database 0 only", redis.db));
    }
  }

  void check_list_format(const std::string& field, const std::vector<std::string>& list, char separator,
                         std::string_view form) {
    for (const std::string& item : list) {
      const size_t pos = item.find(separator);
      if (pos != std::string::npos && pos > 0) continue;
      add_problem(kCachePrefix + field, fmt::format("\"{}\" is not allowed in this list; {} is expected",
                                                    item.substr(0, item.find_first_of(": ")), form));
    }
  }

  void check_engines() {
    const MooncakeSection& mooncake = config_.cache.mooncake;
    const YuanrongSection& yuanrong = config_.cache.yuanrong;
    if ((mooncake.protocol == "rdma" || mooncake.protocol == "ub") && mooncake.device_name.empty()) {
      add_problem(kCachePrefix + "mooncake.device_name",
                  fmt::format("is missing; protocol {} needs a device", mooncake.protocol));
    }
    if (mooncake.global_segment_size != 0 && mooncake.global_segment_size < 16 << 20) {
      add_problem(
          kCachePrefix + "mooncake.global_segment_size",
          fmt::format("{} is not allowed; 0 (none) or at least 16MiB is expected", mooncake.global_segment_size));
    }
    if (!mooncake.ssd_dir.empty() && mooncake.client != "wheel") {
      add_problem(kCachePrefix + "mooncake.ssd_dir",
                  "needs client: wheel, because the C API of client: library cannot unmount a failed disk");
    }
    if (!mooncake.ssd_dir.empty() && mooncake.global_segment_size == 0) {
      add_problem(kCachePrefix + "mooncake.ssd_dir",
                  "needs a global_segment_size above 0, because only the objects of that segment are offloaded");
    }
    if (mooncake.client == "wheel" && mooncake.isolation == "in_process") {
      add_problem(kCachePrefix + "mooncake.isolation", "in_process needs client: library");
    }
    check_list_format("mooncake.environment", mooncake.environment, '=', "NAME=VALUE");
    check_list_format("yuanrong.environment", yuanrong.environment, '=', "NAME=VALUE");
    check_list_format("yuanrong.other_workers", yuanrong.other_workers, ':', "HOST:PORT");
    check_secret_source(kCachePrefix + "yuanrong.token_env", yuanrong.token_env, yuanrong.token_file);
    check_secret_source(kCachePrefix + "yuanrong.secret_key_env", yuanrong.secret_key_env, yuanrong.secret_key_file);
  }

  void check_dynamic() {
    const CacheConfig& cache = config_.cache;
    if (cache.provider != "dynamic" || !cache.enabled) return;
    if (cache.dynamic.library.empty()) {
      add_problem(kCachePrefix + "dynamic.library", "is missing; provider dynamic needs the path of a library");
    }
  }

  void check_server() {
    const ServerConfig& server = config_.server;
    check_secret_source("server.tokens_env", server.tokens_env, server.tokens_file);
    if (server.tls_certificate_file.empty() != server.tls_key_file.empty()) {
      add_problem("server.tls_key_file", "must be set together with tls_certificate_file");
    }
    const size_t colon = server.address.rfind(':');
    const std::string port = colon == std::string::npos ? "" : server.address.substr(colon + 1);
    const bool is_numeric =
        !port.empty() && port.size() <= 5 && port.find_first_not_of("0123456789") == std::string::npos;
    if (!is_numeric || colon == 0 || std::stoul(port) > 65'535) {
      add_problem(
          "server.address",
          fmt::format("\"{}\" is not allowed; HOST:PORT is expected, with an IPv6 host in brackets", server.address));
    }
    if (server.max_buffered_bytes < server.max_request_body_bytes) {
      add_problem("server.max_buffered_bytes", "must be at least max_request_body_bytes");
    }
  }

  const Config& config_;
  std::vector<std::string> problems_;
};

}  // namespace

int64_t CacheConfig::effective_operation_timeout_ms() const {
  if (provider == "redis" && redis.command_timeout_ms) return *redis.command_timeout_ms;
  return operation_timeout_ms.value_or(provider_settings(provider).default_timeout_ms);
}

int64_t CacheConfig::effective_ttl_seconds() const {
  return provider == "redis" ? redis.default_ttl_seconds.value_or(default_ttl_seconds) : default_ttl_seconds;
}

const RedisSection* CacheConfig::coordination_redis() const {
  if (!coordination.redis.endpoints.empty()) return &coordination.redis;
  return provider == "redis" && custom_provider == nullptr ? &redis : nullptr;
}

uint64_t EmbeddedSection::effective_dram_bytes(uint64_t limit_bytes) const {
  constexpr uint64_t kDefault = 256ULL << 20;
  constexpr uint64_t kMin = 8ULL << 20;
  if (dram_bytes != 0) return dram_bytes;
  return std::max(std::min(kDefault, limit_bytes / 4), kMin);
}

std::string Config::place(const std::string& field_path) const {
  // For a key that is absent from the file, use the line of the nearest enclosing section.
  std::string prefix = field_path;
  for (;;) {
    const auto found = places.find(prefix);
    if (found != places.end()) {
      const std::string shown = found->second.shown + field_path.substr(prefix.size());
      return source.empty() ? shown : fmt::format("{}:{}: {}", source, found->second.line, shown);
    }
    const size_t dot = prefix.find_last_of(".[");
    if (dot == std::string::npos) break;
    prefix.resize(dot);
  }
  return source.empty() ? field_path : fmt::format("{}:1: {}", source, field_path);
}

Result<void> Config::validate() const { return Validator(*this).run(); }

bool MountConfig::is_persistent() const {
  if (custom_backend != nullptr) return !custom_backend->traits().process_local;
  if (type == "sqlfs") return sql.backend != "sqlite" || (!sql.db_path.empty() && sql.db_path != ":memory:");
  if (type == "queuefs") return !queue.in_redis && !queue.db_path.empty() && queue.db_path != ":memory:";
  return type == "localfs" || type == "s3fs";
}

Config Config::for_root(const std::string& directory) {
  Config config;
  MountConfig mount;
  mount.path = "/";
  mount.type = "localfs";
  mount.local_dir = directory;
  config.mounts.push_back(std::move(mount));
  return config;
}

}  // namespace ragfs

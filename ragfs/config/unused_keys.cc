#include "ragfs/config/unused_keys.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>

#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/provider_settings.h"

namespace ragfs {
namespace {

enum class RuleKind : uint8_t {
  if_changed,    // a default value is harmless
  if_mentioned,  // even a default value suggests that the feature is in use
  disabled,      // like if_changed, with UnusedKey::disabled
};

struct UnusedKeyRule {
  std::string path;  // of a key or a section that has no effect
  std::string reason;
  RuleKind kind;
};

// The keys that would have no effect in one configuration, whether or not they are set. An earlier rule hides later
// ones for the same key. A reason completes the message "KEY: has no effect REASON, or remove it".
class UnusedKeyRules {
 public:
  explicit UnusedKeyRules(const Config& config) : config_(config) {
    prefix_ = "storage.agfs.cache.";
    add_provider_rules();
    add_cache_rules();
    prefix_ = "storage.agfs.cache.redis.";
    add_redis_connection_rules(config.cache.redis);
    add_redis_provider_rules();
    prefix_ = "storage.agfs.cache.";
    add_coordination_rules();
    prefix_ = "storage.agfs.cache.coordination.redis.";
    add_redis_connection_rules(config.cache.coordination.redis);
    prefix_ = "storage.agfs.cache.";
    add_engine_rules();
    prefix_ = "storage.agfs.pathlock.";
    add_pathlock_rules();
    for (size_t i = 0; i < config.mounts.size(); ++i) {
      prefix_ = fmt::format("storage.agfs.mounts[{}].", i);
      add_mount_rules(config.mounts[i]);
      add_storage_rules(config.mounts[i]);
      add_backup_rules(config.mounts[i]);
    }
  }

  std::vector<UnusedKeyRule> take() && { return std::move(rules_); }

 private:
  void unused_if(bool condition, std::initializer_list<std::string_view> keys, std::string_view reason,
                 RuleKind kind = RuleKind::if_changed) {
    if (!condition) return;
    for (const std::string_view key : keys) rules_.push_back({prefix_ + std::string(key), std::string(reason), kind});
  }

  bool uses_redis_besides_cache() const {
    return config_.pathlock.provider == "cache" ||
           std::ranges::any_of(config_.mounts, [](const MountConfig& mount) { return mount.queue.in_redis; });
  }

  // Without mounts, the program adds them later.
  bool may_span_hosts() const {
    return config_.mounts.empty() || std::ranges::any_of(config_.mounts, [](const MountConfig& mount) {
             return mount.type == "s3fs" || mount.sql.backend != "sqlite";
           });
  }

  void add_coordination_rules() {
    const CacheConfig& cache = config_.cache;
    unused_if(cache.coordination.redis.endpoints.empty(), {"coordination.redis"}, "without endpoints; set them");
    const bool may_have_redis = cache.coordination_redis() != nullptr || config_.pathlock.provider == "cache";
    unused_if(!may_have_redis && !config_.mounts.empty(), {"coordination.read_lease_ms"},
              "without a Redis server; set coordination.redis.endpoints");
    unused_if(!may_span_hosts(), {"coordination"}, "without an S3, PostgreSQL or MariaDB mount; add one",
              RuleKind::disabled);
  }

  void add_provider_rules() {
    const CacheConfig& cache = config_.cache;
    const bool stores_entries = provider_settings(cache.provider).stores_entries;
    for (const ProviderSettings& provider : kProviderSettings) {
      const std::string_view name = provider.name;
      if (provider.section == nullptr || (name == "redis" && uses_redis_besides_cache())) continue;
      unused_if(cache.provider != name && stores_entries, {name},
                fmt::format("with provider {}; set `provider: {}`", cache.provider, name), RuleKind::if_mentioned);
    }
    if (enables_cache(config_.cache)) return;
    // These keys still have an effect, because a process without a cache announces its mutations too. An empty element
    // matches no key.
    const bool has_log = cache.coordination_redis() == &cache.redis && may_span_hosts();
    const std::vector<std::string_view> used = {"enabled", "namespace", "coordination",
                                                !stores_entries || has_log ? "provider" : "",
                                                uses_redis_besides_cache() || has_log ? "redis" : ""};
    visit_fields(config_section(), &config_, "", [&](const std::string& path, const Field&, const void*) {
      if (!path.starts_with(prefix_)) return;
      const std::string key = path.substr(prefix_.size(), path.find('.', prefix_.size()) - prefix_.size());
      unused_if(std::ranges::count(used, key) == 0, {key}, "while the cache is off; turn the cache on",
                RuleKind::disabled);
    });
  }

  void add_cache_rules() {
    const CacheConfig& cache = config_.cache;
    // The default is not 0, so `near_cache_bytes: 0` counts as changed. Turning the near cache off is never an error.
    const bool near_cache = cache.near_cache_bytes != 0;
    unused_if(near_cache && cache.provider == "embedded", {"near_cache_bytes"},
              "with provider embedded; use embedded.dram_bytes");
    unused_if(cache.embedded.disk.directories.empty(), {"embedded.disk"}, "without directories; set them");
    unused_if(cache.negative.ttl_ms == 0, {"negative.names"}, "without negative.ttl_ms; set that");
    constexpr std::string_view kNoPrefetch = "unless prefetch.enabled is true; set that";
    unused_if(!cache.prefetch.enabled.has_value() && !may_span_hosts() && !cache.warm_on_start, {"prefetch"},
              kNoPrefetch);
    unused_if(cache.prefetch.enabled == false && !cache.warm_on_start,
              {"prefetch.concurrency", "prefetch.max_objects", "prefetch.cooldown_ms", "prefetch.bytes_per_second"},
              kNoPrefetch, RuleKind::disabled);
    unused_if(!cache.hot_keys, {"warm_on_start"}, "with `hot_keys: false`; change that");
    constexpr std::string_view kShared = "with `shared: true`, which revalidates every hit; change that";
    unused_if(cache.shared, {"negative", "warm_on_start"}, kShared);
    unused_if(cache.shared && cache.prefetch.enabled.value_or(true), {"prefetch"}, kShared);
    const bool scans = cache.scan_requests_per_minute != 0;
    const bool may_have_s3 =
        config_.mounts.empty() || std::ranges::count(config_.mounts, "s3fs", &MountConfig::type) > 0;
    unused_if(scans && !may_have_s3, {"scan_requests_per_minute"}, "without an S3 mount; add one");
    unused_if(scans && cache.shared, {"scan_requests_per_minute"}, kShared);
    unused_if(cache.shared && near_cache, {"near_cache_bytes"}, kShared);
  }

  void add_redis_connection_rules(const RedisSection& redis) {
    const auto has_no_password = [](const std::string& env, const std::string& file, const std::string& given) {
      return env.empty() && file.empty() && given.empty();
    };
    unused_if(redis.mode != "sentinel",
              {"master_name", "sentinel_username", "sentinel_password_env", "sentinel_password_file"},
              fmt::format("in mode {}; set `mode: sentinel`", redis.mode));
    unused_if(has_no_password(redis.password_env, redis.password_file, redis.given_password), {"username"},
              "without a password; set password_env or password_file");
    unused_if(has_no_password(redis.sentinel_password_env, redis.sentinel_password_file, redis.given_sentinel_password),
              {"sentinel_username"}, "without a password; set sentinel_password_env or sentinel_password_file");
    unused_if(std::ranges::none_of(redis.endpoints,
                                   [](const std::string& endpoint) { return endpoint.starts_with("rediss://"); }),
              {"tls_ca_file", "tls_cert_file", "tls_key_file", "tls_server_name"},
              "without TLS; use rediss:// endpoints");
    unused_if(redis.tls_insecure_skip_verify, {"tls_ca_file"}, "with `tls_insecure_skip_verify: true`; change that");
  }

  void add_redis_provider_rules() {
    const RedisSection& redis = config_.cache.redis;
    unused_if(redis.wait_replicas == 0 && !redis.wait_aof, {"wait_timeout_ms"},
              "without wait_replicas or wait_aof; set one of them");
    unused_if(config_.cache.provider != "redis",
              {"key_prefix", "hash_tag", "read_from_replica", "wait_replicas", "wait_aof", "wait_timeout_ms",
               "command_timeout_ms", "default_ttl_seconds"},
              "on queues and locks; set `provider: redis`");
    unused_if(redis.mode != "cluster", {"hash_tag"}, fmt::format("in mode {}; set `mode: cluster`", redis.mode));
  }

  void add_engine_rules() {
    const MooncakeSection& mooncake = config_.cache.mooncake;
    unused_if(mooncake.client != "wheel", {"mooncake.python"}, "with client library; set `client: wheel`");
    unused_if(mooncake.protocol == "tcp", {"mooncake.device_name"}, "with protocol tcp; choose rdma or ub");
    unused_if(mooncake.ssd_dir.empty(), {"mooncake.ssd_capacity_bytes"}, "without ssd_dir; set that");
    const bool etcd = !config_.cache.yuanrong.etcd_address.empty();
    unused_if(etcd, {"yuanrong.host", "yuanrong.port", "yuanrong.other_workers"}, "with etcd_address; unset that");
    unused_if(!etcd, {"yuanrong.cluster_name"}, "without etcd_address; set that");
  }

  void add_pathlock_rules() {
    const std::string& provider = config_.pathlock.provider;
    unused_if(provider == "memory", {"lock_expire_secs"}, "with provider memory; choose filesystem or cache");
    unused_if(provider != "cache", {"service_name"}, fmt::format("with provider {}; set `provider: cache`", provider));
  }

  void add_mount_rules(const MountConfig& mount) {
    const std::initializer_list<std::string_view> cache_keys = {"revalidate_ms", "content_revalidate_ms", "exclusive",
                                                                "cached_grep"};
    const bool control = mount.type == "queuefs" || mount.type == "serverinfofs";
    const std::string never_cached = fmt::format("on {}, which is never cached; use another type", mount.type);
    unused_if(control, cache_keys, never_cached);
    unused_if(control && mount.cache, {"cache"}, never_cached, RuleKind::if_mentioned);
    unused_if(!mount.cache || !enables_cache(config_.cache), cache_keys, "while the cache is off; turn the cache on",
              RuleKind::disabled);
    const bool asks_exclusive = mount.exclusive.value_or(false) && !control;
    unused_if(asks_exclusive && !mount.supports_exclusive(), {"exclusive"},
              fmt::format("on {}; use s3fs or sqlfs", mount.type));
    unused_if(!mount.supports_exclusive(), {"content_revalidate_ms"},
              fmt::format("on {}; use s3fs or sqlfs", mount.type));
    unused_if(asks_exclusive && mount.content_revalidate_ms < mount.revalidate_ms, {"content_revalidate_ms"},
              "with exclusive; unset that", RuleKind::if_mentioned);
    unused_if(asks_exclusive && config_.cache.shared, {"exclusive"}, "with cache.shared; unset that");
    unused_if(mount.encrypted && control, {"encrypted"},
              fmt::format("on {}, which is never encrypted; use another type", mount.type), RuleKind::if_mentioned);
    unused_if(mount.encrypted && !config_.encryption.given(), {"encrypted"},
              "without a root key; set storage.agfs.encryption", RuleKind::if_mentioned);
  }

  void add_backup_rules(const MountConfig& mount) {
    unused_if(mount.backups.empty(), {"backup_compare_ms", "backup_trash_days"}, "without backups; add one",
              RuleKind::disabled);
    const std::string mount_prefix = prefix_;
    for (size_t i = 0; i < mount.backups.size(); ++i) {
      prefix_ = fmt::format("{}backups[{}].", mount_prefix, i);
      unused_if(mount.backups[i].encrypted && !(mount.encrypted && config_.encryption.given()), {"encrypted"},
                "unless the mount is encrypted; encrypt the mount", RuleKind::if_mentioned);
      add_storage_rules(mount.backups[i]);
    }
  }

  void add_storage_rules(const MountConfig& mount) {
    const S3Section& s3 = mount.s3;
    const bool https = s3.endpoint.starts_with("https://");
    unused_if(s3.access_key_id.empty(), {"s3.session_token_env"}, "without access_key_id; set that");
    unused_if(https, {"s3.disable_ssl"}, "with an https:// endpoint; change the endpoint");
    unused_if(s3.endpoint.starts_with("http://") || (s3.disable_ssl && !https), {"s3.ca_file"},
              "without TLS; use an https:// endpoint");
    const bool sqlite = mount.sql.backend == "sqlite";
    unused_if(sqlite,
              {"sql.port", "sql.password_env", "sql.password_file", "sql.tls", "sql.ca_file", "sql.connect_timeout_ms",
               "sql.stall_timeout_ms"},
              "with backend sqlite; set backend");
    unused_if(mount.sql.db_path == ":memory:", {"sql.pool_size"}, "on a database in memory; set db_path");
    unused_if(mount.sql.tls != "verify", {"sql.ca_file"}, "unless certificates are verified; set `tls: verify`");
    unused_if(mount.queue.in_redis, {"queue.db_path", "queue.recover_stale_sec", "queue.busy_timeout_ms"},
              "with `in_redis: true`; change that");
    unused_if(mount.queue.db_path == ":memory:", {"queue.recover_stale_sec", "queue.busy_timeout_ms"},
              "on queues in memory; set db_path");
  }

  const Config& config_;
  std::string prefix_;
  std::vector<UnusedKeyRule> rules_;
};

// Removes the key `path`, or all keys of the section `path`. Returns true if there were any.
bool erase_keys(std::set<std::string>& keys, const std::string& path) {
  const size_t before = keys.size();
  keys.erase(path);
  keys.erase(keys.lower_bound(path + '.'), keys.lower_bound(path + '/'));  // '/' is the character after '.'
  return keys.size() < before;
}

// Returns the paths of the keys whose values differ from the defaults.
std::set<std::string> changed_keys(const Config& config) {
  Config defaults;
  for (const MountConfig& mount : config.mounts) defaults.mounts.emplace_back().backups.resize(mount.backups.size());
  std::vector<std::string> values;  // Both configurations have the same keys, which are visited in the same order.
  visit_fields(config_section(), &defaults, "", [&](const std::string&, const Field& field, const void* owner) {
    values.push_back(field_value_text(field, owner));
  });
  std::set<std::string> changed;
  size_t position = 0;
  visit_fields(config_section(), &config, "", [&](const std::string& path, const Field& field, const void* owner) {
    if (values.at(position++) != field_value_text(field, owner)) changed.insert(path);
  });
  return changed;
}

}  // namespace

std::vector<UnusedKey> find_unused_keys(const Config& config) {
  std::set<std::string> changed = changed_keys(config);
  std::set<std::string> reported;
  std::vector<UnusedKey> unused;
  for (const UnusedKeyRule& rule : UnusedKeyRules(config).take()) {
    // The keys that this rule covers are removed from `changed`, so that later rules do not report them again.
    const bool is_changed = erase_keys(changed, rule.path);
    const bool is_mentioned = rule.kind == RuleKind::if_mentioned && config.places.contains(rule.path);
    // If the configuration was read from a file (`source`), report only the keys in that file (`places`). Other changed
    // values come from OpenViking (overlay.h).
    if (!config.source.empty() && !config.places.contains(rule.path)) continue;
    if ((!is_changed && !is_mentioned) || !reported.insert(rule.path).second) continue;
    unused.push_back({rule.path,
                      fmt::format("{}: has no effect {}, or remove it", config.place(rule.path), rule.reason),
                      rule.kind == RuleKind::disabled});
  }
  return unused;
}

Result<void> reject_unused_keys(const Config& config) {
  std::vector<std::string> errors;
  for (UnusedKey& key : find_unused_keys(config)) {
    if (!key.disabled) errors.push_back(std::move(key.message));
  }
  if (errors.empty()) return {};
  return fail(ErrorCode::config, fmt::format("{}", fmt::join(errors, "\n")));
}

std::set<std::string> inapplicable_keys(const Config& config) {
  std::set<std::string> paths;
  for (UnusedKeyRule& rule : UnusedKeyRules(config).take()) {
    if (rule.kind == RuleKind::if_mentioned) paths.insert(std::move(rule.path));
  }
  return paths;
}

}  // namespace ragfs

#include "ragfs/config/overlay.h"

#include <fmt/format.h>

#include <cstdlib>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/scalars.h"

namespace ragfs {
namespace {

// Copies OpenViking's value into each cache key that the file does not set.
class CacheMerger {
 public:
  CacheMerger(Config& file, const CacheConfig& openviking) : file_(file), out_(file.cache), openviking_(openviking) {}

  void run() {
    if (!file_.places.contains("storage.agfs.cache")) {
      out_ = openviking_;
      return;
    }
    merge("namespace", out_.name_space, openviking_.name_space);
    merge("max_file_size_bytes", out_.max_file_size_bytes, openviking_.max_file_size_bytes);
    // The lists are joined, because a prefix may protect data from being cached.
    out_.bypass_prefixes.insert(out_.bypass_prefixes.end(), openviking_.bypass_prefixes.begin(),
                                openviking_.bypass_prefixes.end());
    if (openviking_.enabled) merge("provider", out_.provider, openviking_.provider);
    if (out_.provider != openviking_.provider) return;
    merge("operation_timeout_ms", out_.operation_timeout_ms, openviking_.operation_timeout_ms);
    merge("default_ttl_seconds", out_.default_ttl_seconds, openviking_.default_ttl_seconds);
    if (out_.provider == "redis") merge_redis(out_.redis, openviking_.redis);
    if (out_.provider != "dynamic") return;
    merge("dynamic.library", out_.dynamic.library, openviking_.dynamic.library);
    // OpenViking passes its parameters as text (given_params), which overrides params_file. They are therefore copied
    // only if the file does not set params_file.
    merge("dynamic.params_file", out_.dynamic.given_params, openviking_.dynamic.given_params);
  }

 private:
  // Whether the file sets this cache key. Config::places has an entry for each key that the parser found.
  bool is_set(const std::string& key) const { return file_.places.contains("storage.agfs.cache." + key); }

  template <typename T>
  void merge(const std::string& key, T& value, const T& from_openviking) const {
    if (!is_set(key)) value = from_openviking;
  }

  void merge_redis(RedisSection& out, const RedisSection& from) const {
    merge("redis.mode", out.mode, from.mode);
    merge("redis.endpoints", out.endpoints, from.endpoints);
    merge("redis.username", out.username, from.username);
    merge("redis.master_name", out.master_name, from.master_name);
    merge("redis.sentinel_username", out.sentinel_username, from.sentinel_username);
    merge("redis.db", out.db, from.db);
    merge("redis.pool_size", out.pool_size, from.pool_size);
    merge("redis.connect_timeout_ms", out.connect_timeout_ms, from.connect_timeout_ms);
    merge("redis.tls_insecure_skip_verify", out.tls_insecure_skip_verify, from.tls_insecure_skip_verify);
    // If the file sets any source of a password, none of OpenViking's sources for that password is used.
    if (!is_set("redis.password_env") && !is_set("redis.password_file")) {
      out.password_env = from.password_env;
      out.given_password = from.given_password;
    }
    if (!is_set("redis.sentinel_password_env") && !is_set("redis.sentinel_password_file")) {
      out.sentinel_password_env = from.sentinel_password_env;
      out.given_sentinel_password = from.given_sentinel_password;
    }
  }

  const Config& file_;
  CacheConfig& out_;
  const CacheConfig& openviking_;
};

// Gives the mount of an ov.conf the values of the section `python`, as the module does when OpenViking mounts it.
void apply_to_mount(const PythonConfig& python, MountConfig& mount) {
  // With OpenViking's own cache, the default of `content_revalidate_ms` follows `revalidate_ms`.
  if (mount.content_revalidate_ms == mount.revalidate_ms) mount.content_revalidate_ms = python.revalidate_ms;
  mount.revalidate_ms = python.revalidate_ms;
  if (python.content_revalidate_ms) mount.content_revalidate_ms = *python.content_revalidate_ms;
  if (python.exclusive && mount.supports_exclusive()) mount.exclusive = python.exclusive;
}

}  // namespace

Result<Config> load_overlay(const std::string& file, const CacheConfig& openviking) {
  return load_config(file, MountsNeeded::no, [&](Config& config) { CacheMerger(config, openviking).run(); });
}

Result<std::optional<Config>> load_module_file(const Config& ov_conf) {
  const char* const file = std::getenv("RAGFS_CONFIG");
  if (file == nullptr || *file == '\0' || file == ov_conf.source) return std::nullopt;
  Result<Config> overlay = load_overlay(file, ov_provider(ov_conf).value_or(ov_conf.cache));
  if (!overlay) return fail(ErrorCode::config, "RAGFS_CONFIG: " + overlay.error().message);
  if (!overlay->places.contains("storage.agfs.cache")) overlay->cache = ov_conf.cache;
  return *std::move(overlay);
}

Result<Config> with_module_settings(Config ov_conf) {
  RAGFS_ASSIGN_OR_RETURN(std::optional<Config> file, load_module_file(ov_conf));
  RAGFS_ASSIGN_OR_RETURN(const bool may_cache, is_module_cache_allowed());
  if (file) {
    file->cache.coordination = ov_conf.cache.coordination;
    // The locks stay in the Redis of ov.conf.
    if (ov_conf.pathlock.provider == "cache" && file->cache.provider != "redis")
      file->cache.redis = ov_conf.cache.redis;
    ov_conf.cache = std::move(file->cache);
    ov_conf.python = std::move(file->python);
    for (MountConfig& mount : ov_conf.mounts) apply_to_mount(ov_conf.python, mount);
    if (!file->log.file.empty() || file->places.contains("log.level")) ov_conf.log.level = file->log.level;
    file->log.level = ov_conf.log.level;
    ov_conf.log = std::move(file->log);
    if (!ov_conf.encryption.given()) ov_conf.encryption = std::move(file->encryption);
  }
  ov_conf.cache.enabled = ov_conf.cache.enabled && may_cache;
  return ov_conf;
}

Result<bool> is_module_cache_allowed() {
  const char* const setting = std::getenv("RAGFS_CACHE");
  if (setting == nullptr || *setting == '\0') return true;
  if (const std::optional<bool> is_on = parse_ov_boolean(setting)) return *is_on;
  return fail(ErrorCode::config, fmt::format("RAGFS_CACHE: \"{}\" is not allowed; on or off is expected", setting));
}

}  // namespace ragfs

#include "openviking/client/options.h"

#include <fmt/format.h>
#include <stdlib.h>
#include <string.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cmath>
#include <fstream>
#include <nlohmann/json.hpp>
#include <sstream>
#include <utility>
#include <vector>

#include "openviking/client/ignored_options.h"
#include "openviking/client/module_log.h"
#include "ragfs/base/features.h"
#include "ragfs/config/limits.h"
#include "ragfs/config/ov_conf.h"
#include "ragfs/config/overlay.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/config/unused_keys.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs::openviking {
namespace {

using Json = nlohmann::json;

std::unexpected<ClientError> bad_config(const std::string& text) { return fail_with("RuntimeError", text); }
std::unexpected<ClientError> bad_cache(const std::string& text) { return bad_config("Invalid cache config: " + text); }
std::unexpected<ClientError> bad_value(const std::string& text) { return fail_with("ValueError", text); }

// The error has no exception class, because the caller uses only its message. The message matches upstream's,
// which ends with the text of a Rust std::io::Error: "No such file or directory (os error 2)".
ClientResult<std::string> read_file(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  if (!file) return fail_with("", fmt::format("{}: {} (os error {})", path, ::strerror(errno), errno));
  std::ostringstream text;
  text << file.rdbuf();
  return text.str();
}

// "memory" is an alias of the provider "embedded".
std::string provider_name(const std::string& name) { return name == "memory" ? "embedded" : name; }

// Reads section[key] into `out`, unless it is absent or null. Returns false if it has the wrong type.
template <typename T>
bool read_field(const Json& section, const char* key, T& out) {
  const auto at = section.find(key);
  if (at == section.end() || at->is_null()) return true;
  if constexpr (std::is_same_v<T, bool>) {
    if (!at->is_boolean()) return false;
  } else if constexpr (std::is_integral_v<T>) {
    if (!at->is_number_integer()) return false;
  } else if constexpr (std::is_floating_point_v<T>) {
    if (!at->is_number()) return false;
  } else if constexpr (std::is_same_v<T, std::string>) {
    if (!at->is_string()) return false;
  } else {
    if (!at->is_array() || !std::ranges::all_of(*at, [](const Json& item) { return item.is_string(); })) return false;
  }
  out = at->get<T>();
  return true;
}

// OpenViking has no upper limits, so a larger value must not be an error.
void limit_value(std::string_view key, int64_t& value, int64_t limit, Options& options) {
  if (value <= limit) return;
  options.warnings.push_back(fmt::format("{} is reduced from {} to the limit of {}", key, value, limit));
  value = limit;
}

ClientResult<void> parse_redis(const Json& redis, Options& options) {
  CacheConfig& cache = options.config.cache;
  constexpr std::array<std::string_view, 15> kKnown = {"mode",
                                                       "endpoints",
                                                       "username",
                                                       "password",
                                                       "password_env",
                                                       "master_name",
                                                       "sentinel_username",
                                                       "sentinel_password",
                                                       "sentinel_password_env",
                                                       "db",
                                                       "pool_size",
                                                       "connect_timeout_ms",
                                                       "command_timeout_ms",
                                                       "default_ttl_seconds",
                                                       "tls_insecure_skip_verify"};
  if (!redis.is_object()) return bad_cache("redis must be an object");
  for (const auto& [key, value] : redis.items()) {
    if (std::ranges::find(kKnown, key) == kKnown.end()) {
      return bad_cache(fmt::format("unsupported cache.redis field: {}", key));
    }
  }
  RedisSection& out = cache.redis;
  int64_t command_timeout_ms = 20;  // the default of operation_timeout_ms for Redis
  const bool valid = read_field(redis, "mode", out.mode) && read_field(redis, "endpoints", out.endpoints) &&
                     read_field(redis, "username", out.username) && read_field(redis, "password", out.given_password) &&
                     read_field(redis, "password_env", out.password_env) &&
                     read_field(redis, "master_name", out.master_name) &&
                     read_field(redis, "sentinel_username", out.sentinel_username) &&
                     read_field(redis, "sentinel_password", out.given_sentinel_password) &&
                     read_field(redis, "sentinel_password_env", out.sentinel_password_env) &&
                     read_field(redis, "db", out.db) && read_field(redis, "pool_size", out.pool_size) &&
                     read_field(redis, "connect_timeout_ms", out.connect_timeout_ms) &&
                     read_field(redis, "command_timeout_ms", command_timeout_ms) &&
                     read_field(redis, "default_ttl_seconds", cache.default_ttl_seconds) &&
                     read_field(redis, "tls_insecure_skip_verify", out.tls_insecure_skip_verify);
  if (!valid) return bad_cache("a field of cache.redis has the wrong type");
  limit_value("cache.redis.pool_size", out.pool_size, kMaxRedisPoolSize, options);
  limit_value("cache.redis.connect_timeout_ms", out.connect_timeout_ms, kMaxProviderTimeoutMs, options);
  limit_value("cache.redis.command_timeout_ms", command_timeout_ms, kMaxProviderTimeoutMs, options);
  limit_value("cache.redis.default_ttl_seconds", cache.default_ttl_seconds, kMaxCacheTtlSeconds, options);
  cache.operation_timeout_ms = command_timeout_ms;
  return {};
}

ClientResult<void> parse_provider(const Json& section, Options& options) {
  std::string provider = "redis";
  if (!read_field(section, "provider", provider)) return bad_cache("provider must be a string");
  if (provider == "dynamic") {
    Json dynamic = section.value("dynamic", Json::object());
    std::string library;
    if (!dynamic.is_object() || !read_field(dynamic, "library", library) || library.empty()) {
      return bad_cache("cache dynamic provider library must not be empty");
    }
    dynamic.erase("library");
    options.config.cache.dynamic = {.library = library,
                                    .given_params = dynamic.dump(-1, ' ', false, Json::error_handler_t::replace)};
    // For Redis, parse_redis() reads the TTL from the provider's parameters.
    options.config.cache.default_ttl_seconds = kOpenVikingTtlSeconds;
  } else if (provider != "redis" && std::ranges::count(known_providers(), provider_name(provider)) == 0) {
    return bad_cache(fmt::format("unsupported cache.provider: {}; expected redis or dynamic", provider));
  }
  if (provider != "redis" && provider != "dynamic" && !section.value(provider, Json()).empty()) {
    return bad_cache(fmt::format("the parameters of provider {} belong in the file that RAGFS_CONFIG names", provider));
  }
  options.config.cache.provider = provider_name(provider);
  return {};
}

// Parses a cache section in the constructor's layout. The parameters of a provider are under the provider's name:
//   {"enabled": true, "max_file_size_bytes": 1024, "provider": "redis", "redis": {...}}
ClientResult<void> parse_cache(const Json& section, Options& options) {
  if (!section.is_object()) return bad_cache("binding cache config must be an object");
  if (!read_field(section, "enabled", options.cache_enabled)) return bad_cache("enabled must be a boolean");
  bool runtime_enabled = false;  // Redis can store locks and queues even if files are not cached
  if (!read_field(section, "runtime_enabled", runtime_enabled)) return bad_cache("runtime_enabled must be a boolean");
  // OpenViking always sends both keys, and its `enabled: false` means only that files are not kept in its provider.
  options.cache_refused = section.value("enabled", Json()) == false && !section.contains("runtime_enabled");
  int64_t max_file_size = static_cast<int64_t>(options.config.cache.max_file_size_bytes);
  if (!read_field(section, "max_file_size_bytes", max_file_size) || max_file_size <= 0) {
    return bad_cache("max_file_size_bytes must be a positive integer");
  }
  limit_value("cache.max_file_size_bytes", max_file_size, kMaxCachedFileBytes, options);
  options.config.cache.max_file_size_bytes = static_cast<uint64_t>(max_file_size);
  std::string traversal = "backend";
  if (!read_field(section, "traversal_mode", traversal)) return bad_cache("traversal_mode must be a string");
  if (traversal != "backend" && traversal != "cached_traversal") {
    return bad_cache(
        fmt::format("unsupported cachefs.traversal_mode: {}; expected backend or cached_traversal", traversal));
  }
  options.cached_traversal = traversal == "cached_traversal";
  if (!read_field(section, "bypass_prefixes", options.bypass_prefixes)) {
    return bad_cache("bypass_prefixes must be an array of strings");
  }
  // Each prefix applies twice. ClientMounts appends options.bypass_prefixes to every mount point, and the cache treats
  // config.cache.bypass_prefixes as absolute paths.
  options.bypass_prefixes = normalize_bypass_prefixes(options.bypass_prefixes);
  options.config.cache.bypass_prefixes = options.bypass_prefixes;
  const bool uses_provider = options.cache_enabled || runtime_enabled;
  if (uses_provider) {
    if (auto parsed = parse_provider(section, options); !parsed) return parsed;
  }
  if (section.contains("redis")) {
    if (auto parsed = parse_redis(section["redis"], options); !parsed) return parsed;
  }
  const std::string& mode = options.config.cache.redis.mode;
  const bool uses_redis = uses_provider && options.config.cache.provider == "redis";
  if (uses_redis && mode != "standalone" && mode != "cluster" && mode != "sentinel") {
    return provider_init_error(fmt::format(
        "invalid cache argument: unsupported Redis mode {}; expected standalone, cluster, or sentinel", mode));
  }
  if (uses_redis || options.config.cache.provider == "dynamic") {
    options.runtime = options.config.cache;
    options.runtime->enabled = options.cache_enabled;
  }
  return {};
}

// About 30 years. Longer times mean "never" and would overflow the nanosecond clock.
constexpr double kMaxLockSecs = 1e9;

// `has_cache`: a cache section exists. The lock provider "cache" needs it for the Redis settings.
ClientResult<void> parse_pathlock(const Json& section, bool has_cache, Options& options) {
  if (!section.is_object()) return bad_value("pathlock config must be an object");
  constexpr std::array<std::string_view, 3> kKnown = {"provider", "lock_expire_secs", "lock_timeout_secs"};
  for (const auto& [key, unused] : section.items()) {
    if (std::ranges::find(kKnown, key) == kKnown.end()) {
      return bad_value(fmt::format("unsupported pathlock field: {}", key));
    }
  }
  std::string provider = "filesystem";
  if (!read_field(section, "provider", provider)) return bad_value("pathlock.provider must be a string");
  if (provider == "cache") {
    if (!feature::kRedis.built) return bad_value("pathlock.provider cache: " + feature::kRedis.missing_message());
    if (!has_cache) return bad_value("top-level cache config is required for cache-backed PathLock");
  } else if (provider != "memory" && provider != "filesystem") {
    return bad_value(fmt::format("unsupported pathlock.provider: {}; expected filesystem, memory, or cache", provider));
  }
  options.pathlock.provider = provider;
  if (!read_field(section, "lock_expire_secs", options.pathlock.lock_expire_secs)) {
    return bad_value("pathlock.lock_expire_secs must be a number");
  }
  if (!std::isfinite(options.pathlock.lock_expire_secs) || options.pathlock.lock_expire_secs < 1.0) {
    return bad_value("pathlock.lock_expire_secs must be finite and >= 1.0");
  }
  if (!read_field(section, "lock_timeout_secs", options.pathlock.lock_timeout_secs)) {
    return bad_value("pathlock.lock_timeout_secs must be a number");
  }
  if (!std::isfinite(options.pathlock.lock_timeout_secs) || options.pathlock.lock_timeout_secs < 0) {
    return bad_value("pathlock.lock_timeout_secs must be a finite non-negative number");
  }
  options.pathlock.lock_expire_secs = std::min(options.pathlock.lock_expire_secs, kMaxLockSecs);
  options.pathlock.lock_timeout_secs = std::min(options.pathlock.lock_timeout_secs, kMaxLockSecs);
  return {};
}

ClientResult<void> parse_encryption(const Json& section, Options& options) {
  if (!section.is_object() || !section.contains("root_key")) return bad_value("encryption.root_key required");
  std::string key;
  if (section["root_key"].is_binary()) {
    const auto& bytes = section["root_key"].get_binary();
    key.assign(bytes.begin(), bytes.end());
  }
  if (key.size() != SecretKey::kBytes) return bad_value("root_key must be 32 bytes");
  if (!section.contains("provider_type") || !section["provider_type"].is_number_integer()) {
    return bad_value("encryption.provider_type required");
  }
  // provider_type is OpenViking's code for where the root key is kept (KeyRing's `key_source`).
  const auto source = section["provider_type"].get<int64_t>();
  if (source < 0) return fail_with("OverflowError", "number too small to fit in target type");
  if (source > UINT8_MAX) return fail_with("OverflowError", "number too large to fit in target type");
  options.keys = std::make_shared<const KeyRing>(SecretKey(key), static_cast<uint8_t>(source));
  return {};
}

// Loads the root key unless the caller supplied one, so that plaintext is never stored when a configuration file
// requests encryption.
ClientResult<void> load_keys(const EncryptionConfig& encryption, Options& options) {
  if (options.keys != nullptr) return {};
  auto keys = open_keys(encryption, module_log());
  if (!keys) return bad_config("Invalid encryption config: " + keys.error().message);
  options.keys = std::move(*keys);
  return {};
}

std::string unquoted_text(const Json& value) { return value.is_string() ? value.get<std::string>() : value.dump(); }

ClientResult<void> parse_ov_conf_encryption(const Json& file, const std::string& path, Options& options) {
  // OpenViking fetches the key from its provider and passes it to the constructor.
  if (options.keys != nullptr) return {};
  const Json enabled = file.value("/encryption/enabled"_json_pointer, Json());
  const std::optional<bool> encrypts = enabled.is_null() ? false : parse_ov_boolean(unquoted_text(enabled));
  if (!encrypts) return bad_config("Invalid encryption config: encryption.enabled must be true or false");
  if (!*encrypts) return {};
  const std::string provider = file.value("/encryption/provider"_json_pointer, "local");
  if (provider != "local") {
    return bad_config(
        fmt::format("Invalid encryption config: cannot fetch the root key from provider {}; "
                    "pass the key in the encryption section",
                    provider));
  }
  const std::string key_file =
      file.value("/encryption/local/key_file"_json_pointer, std::string("~/.openviking/master.key"));
  return load_keys({.root_key_file = resolve_host_path(key_file, path)}, options);
}

ClientResult<void> parse_git(const Json& section, Options& options) {
  auto git = parse_git_options(section);
  if (!git) return std::unexpected(std::move(git.error()));
  options.git = *std::move(git);
  return {};
}

ClientResult<void> parse_log(const Json& section, Options& options) {
  if (!section.is_object()) return fail_with("TypeError", "log: object cannot be cast as 'dict'");
  LogConfig log;
  std::string output;
  if (!read_field(section, "level", log.level) || !read_field(section, "output", output)) {
    return fail_with("TypeError", "log: a field's object cannot be cast as 'str'");
  }
  // "stdout" also selects standard error, because standard output belongs to the application. Other values are paths.
  if (output != "stdout" && output != "stderr") log.file = output;
  options.log = std::move(log);
  return {};
}

// Warns about the keys that OpenViking accepts in ov.conf but neither uses nor passes to the module.
void warn_about_ov_conf(const Json& file, const Json& agfs, const std::string& path, Options& options) {
  if (!agfs.is_object()) return;
  const auto ignored = [&](std::string_view key, std::string_view advice) {
    options.warnings.push_back(fmt::format("{}: {} has no effect and is ignored; {}", path, key, advice));
  };
  const auto is = [&](const char* section, const char* key, const char* value) {
    return agfs.contains(section) && agfs[section].contains(key) && agfs[section][key] == value;
  };
  if (agfs.value("timeout", Json(10)) != 10) ignored("storage.agfs.timeout", "remove it");  // 10 is the default
  const Json cache = file.value("cache", Json());
  if (!cache.is_object() || cache.empty()) return;
  const Json provider = cache.value("provider", Json("redis"));
  if (!is("cachefs", "backend", "cache") && !is("queuefs", "backend", "cache") &&
      !is("pathlock", "provider", "cache")) {
    ignored("cache", "set storage.agfs.cachefs.backend to \"cache\"");
  } else if (provider != "redis" && provider != "dynamic" && !cache.value("params", Json()).empty()) {
    ignored("cache.params", "move it to the file that RAGFS_CONFIG names");
  }
}

// Reads from ov.conf the sections that are missing in `config`.
ClientResult<void> parse_ov_conf(const std::string& path, const Json& config, Options& options) {
  // Upstream's error names the first section that it reads from the file. That is pathlock, unless `config` already has
  // that section.
  const char* section_name = config.contains("pathlock") ? "cache" : "PathLock";
  const auto text = read_file(path);
  if (!text) {
    return bad_config(
        fmt::format("Invalid {} config: failed to read OpenViking config {}", section_name, text.error().message));
  }
  const Json file = Json::parse(*text, nullptr, /*allow_exceptions=*/false, /*ignore_comments=*/true);
  if (!file.is_object()) {
    return bad_config(fmt::format("Invalid {} config: failed to parse OpenViking config {}", section_name, path));
  }
  if (auto parsed = parse_ov_conf_encryption(file, path, options); !parsed) return parsed;
  const Json agfs = file.value("/storage/agfs"_json_pointer, Json::object());
  if (agfs.contains("cache")) {
    return bad_cache(
        "storage.agfs.cache has been removed; use cache.provider/cache.params and "
        "storage.agfs.cachefs.backend=cache");
  }
  warn_about_ov_conf(file, agfs, path, options);
  const Json workers = file.value("/server/workers"_json_pointer, Json());
  if (workers.is_number() && workers > 1 && agfs.value("/pathlock/provider"_json_pointer, Json()) == "memory") {
    options.warnings.push_back(fmt::format(
        "{}: with pathlock.provider \"memory\", the workers do not wait for each other's locks and may lose updates; "
        "use \"filesystem\" or \"cache\"",
        path));
  }
  const bool has_cache = file.contains("cache") || config.contains("cache");
  if (!config.contains("pathlock") && agfs.contains("pathlock")) {
    if (auto parsed = parse_pathlock(agfs["pathlock"], has_cache, options); !parsed) return parsed;
  }
  if (config.contains("cache") || !file.contains("cache")) return {};
  // ov.conf splits the cache settings: `cache` has "provider" and "params", and `storage.agfs.cachefs` has the rest.
  // Merge them into the layout that parse_cache() takes. Files are cached if cachefs.backend is "cache".
  Json section = agfs.value("cachefs", Json::object());
  if (!file["cache"].is_object() || !section.is_object()) return bad_cache("cache and cachefs must be objects");
  section["enabled"] = section.value("backend", Json("")) == "cache";
  section["runtime_enabled"] = false;
  section.erase("backend");
  const std::string provider = file["cache"].value("provider", "redis");
  section["provider"] = provider;
  section[provider] = file["cache"].value("params", Json::object());
  return parse_cache(section, options);
}

// Merges the YAML file that RAGFS_CONFIG names into `options`. `has_service_name`: the namespace in `options` is
// the constructor's service_name, so the file must not set a different one.
ClientResult<void> parse_ragfs_config(bool has_service_name, Options& options) {
  const char* path = ::getenv("RAGFS_CONFIG");
  if (path == nullptr || *path == '\0') return {};
  // load_overlay() returns the file's configuration, with OpenViking's values for the cache keys that the file omits
  // (overlay.h has the rules). The result replaces options.config below. `enabled` tells load_overlay() whether
  // OpenViking caches files; only then is OpenViking's provider the default for the file's cache section.
  options.config.cache.enabled = options.cache_enabled;
  auto file_config = load_overlay(path, options.config.cache);
  if (!file_config) return bad_config(fmt::format("RAGFS_CONFIG: {}", file_config.error().message));
  // Config::places holds the location of each key and section that appears in the YAML file.
  const auto sets_key = [&](const std::string& key) { return file_config->places.contains(key); };
  options.warnings.insert(options.warnings.end(), file_config->warnings.begin(), file_config->warnings.end());
  // The ragfs command reads the same variable, so one file may configure both.
  for (const char* key : {"storage.agfs.mounts", "storage.agfs.pathlock", "server"}) {
    if (sets_key(key))
      options.warnings.push_back(file_config->place(key) +
                                 ": applies only to the ragfs command; the module ignores it");
  }
  const std::string& service_name = options.config.cache.name_space;
  if (has_service_name && sets_key("storage.agfs.cache.namespace") && file_config->cache.name_space != service_name) {
    return bad_config(fmt::format("RAGFS_CONFIG: {}: differs from service_name \"{}\"; remove it",
                                  file_config->place("storage.agfs.cache.namespace"), service_name));
  }
  if (options.cache_enabled && file_config->cache.provider != options.config.cache.provider) {
    options.warnings.push_back(fmt::format("cache.provider {} is not used for files, because {} selects {}",
                                           options.config.cache.provider, path, file_config->cache.provider));
  }
  if (sets_key("storage.agfs.cache")) options.cache_refused = !file_config->cache.enabled;
  const bool sets_level = sets_key("log.level");
  const bool sets_format = sets_key("log.format");
  options.config = std::move(*file_config);
  // If the YAML file sets log.file, its log section replaces OpenViking's, including the level. If it sets only
  // log.level or log.format, OpenViking's destination is kept.
  const bool sets_log = sets_level || sets_format;
  if (!options.config.log.file.empty() || (sets_log && !options.log)) options.log = options.config.log;
  if (sets_format) options.log->format = options.config.log.format;
  if (sets_level) options.log->level = options.config.log.level;
  if (options.keys != nullptr && options.config.encryption.given()) {
    options.warnings.push_back(options.config.place("storage.agfs.encryption") +
                               ": is ignored, because OpenViking supplies the root key");
  }
  return load_keys(options.config.encryption, options);
}

// Files are cached by default. The embedded provider is used unless OpenViking or RAGFS_CONFIG has chosen another.
ClientResult<void> decide_caching(Options& options) {
  const char* const variable = ::getenv("RAGFS_CACHE");
  const std::string setting = variable == nullptr || *variable == '\0' ? "on" : variable;
  const std::optional<bool> is_on = parse_ov_boolean(setting);
  if (!is_on) return bad_config(fmt::format("RAGFS_CACHE: \"{}\" is not allowed; on or off is expected", setting));
  CacheConfig& cache = options.config.cache;
  if (!options.cache_enabled && !options.config.places.contains("storage.agfs.cache")) {
    // The other values belong to OpenViking's provider, which holds at most locks and queues.
    cache = {.name_space = cache.name_space,
             .max_file_size_bytes = cache.max_file_size_bytes,
             .bypass_prefixes = cache.bypass_prefixes};
  }
  cache.enabled = options.cache_enabled = *is_on && !options.cache_refused;
  return {};
}

// Warns about the keys of OpenViking's cache section that other keys make ineffective.
void warn_about_cache(Options& options) {
  const CacheConfig& cache = options.config.cache;
  const bool limited = cache.max_file_size_bytes != CacheConfig().max_file_size_bytes || !cache.bypass_prefixes.empty();
  // If the YAML file has a cache section, the two values may come from that file instead of from OpenViking.
  if (limited && !options.cache_enabled && !options.config.places.contains("storage.agfs.cache")) {
    options.warnings.emplace_back(
        "cache.max_file_size_bytes and cache.bypass_prefixes have no effect: the cache is off");
  }
  if (!options.has_redis()) return;
  // Check OpenViking's own Redis settings, from before the merge with RAGFS_CONFIG. They count as enabled, because
  // locks and queues may use them even if files are not cached.
  Config redis;
  redis.cache = *options.runtime;
  redis.cache.enabled = true;
  for (const UnusedKey& key : find_unused_keys(redis)) {
    // The message begins with the key's path in the YAML file. OpenViking's keys do not have this prefix.
    options.warnings.push_back(key.message.substr(std::string_view("storage.agfs.").size()));
  }
}

}  // namespace

ClientResult<Options> parse_options(const std::string& config_path, const Json& config, const Json& git_section) {
  Options options;
  const bool has_config = config.is_object();
  if (has_config || !config_path.empty()) {
    if (!has_config || !config.contains("service_name")) return bad_value("service_name is required");
    const auto service_name = config["service_name"].get<std::string>();
    options.config.cache.name_space = service_name.empty() ? kOpenVikingServiceName : service_name;
  }
  Json sections = has_config ? config : Json::object();
  if (!sections.contains("git") && git_section.is_object()) sections["git"] = git_section;
  if (sections.contains("encryption")) {
    if (auto parsed = parse_encryption(sections["encryption"], options); !parsed)
      return std::unexpected(parsed.error());
  }
  if (!config_path.empty()) {
    if (auto parsed = parse_ov_conf(config_path, sections, options); !parsed) return std::unexpected(parsed.error());
  }
  const bool has_cache = sections.contains("cache");
  ClientResult<void> parsed;
  if (has_cache) parsed = parse_cache(sections["cache"], options);
  if (parsed && sections.contains("pathlock")) parsed = parse_pathlock(sections["pathlock"], has_cache, options);
  if (parsed && sections.contains("log")) parsed = parse_log(sections["log"], options);
  if (parsed && sections.contains("git")) parsed = parse_git(sections["git"], options);
  if (parsed) parsed = parse_ragfs_config(has_config, options);
  if (parsed) parsed = decide_caching(options);
  if (!parsed) return std::unexpected(parsed.error());
  if (options.pathlock.provider == "cache" && !options.has_redis()) {
    if (options.runtime) return bad_value("cache-backed PathLock requires cache.provider=redis");
    return bad_value("pathlock.provider cache needs the cache provider redis, enabled or runtime_enabled");
  }
  for (std::string& warning : ignored_client_options(sections)) options.warnings.push_back(std::move(warning));
  warn_about_cache(options);
  return options;
}

}  // namespace ragfs::openviking

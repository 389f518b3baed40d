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
#include "ragfs/base/features.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/config/unused_keys.h"
#include "ragfs/runtime/factories.h"

namespace ragfs::openviking {
namespace {

using Json = nlohmann::json;

std::unexpected<Raised> bad_cache(const std::string& text) {
  return raise("RuntimeError", "Invalid cache config: " + text);
}
std::unexpected<Raised> bad_value(const std::string& text) { return raise("ValueError", text); }

Answer<std::string> read_file(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  if (!file) return raise("", fmt::format("{}: {} (os error {})", path, ::strerror(errno), errno));
  std::ostringstream text;
  text << file.rdbuf();
  return text.str();
}

bool is_known_provider(const std::string& name) {
  const std::vector<std::string> known = known_providers();
  return std::ranges::find(known, name) != known.end();
}

// The name that ours has for a provider's name in an OpenViking configuration.
std::string provider_name(const std::string& name) { return name == "memory" ? "embedded" : name; }

// Text, whole number, flag or list of a section; false when it is of another type.
template <typename T>
bool take(const Json& section, const char* key, T& into) {
  const auto at = section.find(key);
  if (at == section.end() || at->is_null()) return true;
  if constexpr (std::is_same_v<T, bool>) {
    if (!at->is_boolean()) return false;
  } else if constexpr (std::is_integral_v<T>) {
    if (!at->is_number_integer()) return false;
  } else if constexpr (std::is_same_v<T, std::string>) {
    if (!at->is_string()) return false;
  } else {
    if (!at->is_array() || !std::ranges::all_of(*at, [](const Json& item) { return item.is_string(); })) return false;
  }
  into = at->get<T>();
  return true;
}

Answer<void> parse_redis(const Json& redis, CacheConfig& cache) {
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
  int64_t command_timeout_ms = 20;
  const bool sound = take(redis, "mode", out.mode) && take(redis, "endpoints", out.endpoints) &&
                     take(redis, "username", out.username) && take(redis, "password", out.given_password) &&
                     take(redis, "password_env", out.password_env) && take(redis, "master_name", out.master_name) &&
                     take(redis, "sentinel_username", out.sentinel_username) &&
                     take(redis, "sentinel_password", out.given_sentinel_password) &&
                     take(redis, "sentinel_password_env", out.sentinel_password_env) && take(redis, "db", out.db) &&
                     take(redis, "pool_size", out.pool_size) &&
                     take(redis, "connect_timeout_ms", out.connect_timeout_ms) &&
                     take(redis, "command_timeout_ms", command_timeout_ms) &&
                     take(redis, "default_ttl_seconds", cache.default_ttl_seconds) &&
                     take(redis, "tls_insecure_skip_verify", out.tls_insecure_skip_verify);
  if (!sound) return bad_cache("a field of cache.redis has the wrong type");
  cache.operation_timeout_ms = command_timeout_ms;
  return {};
}

Answer<void> parse_provider(const Json& section, Options& options) {
  std::string provider = "redis";
  if (!take(section, "provider", provider)) return bad_cache("provider must be a string");
  if (provider == "dynamic") {
    const Json dynamic = section.value("dynamic", Json::object());
    std::string library;
    if (!dynamic.is_object() || !take(dynamic, "library", library) || library.empty()) {
      return bad_cache("cache dynamic provider library must not be empty");
    }
  } else if (provider != "redis" && !is_known_provider(provider_name(provider))) {
    return bad_cache(fmt::format("unsupported cache.provider: {}; expected redis or dynamic", provider));
  }
  if (provider != "redis" && provider != "dynamic" && !section.value(provider, Json()).empty()) {
    return bad_cache(fmt::format("the parameters of provider {} belong in the file that RAGFS_CONFIG names", provider));
  }
  options.config.cache.provider = provider_name(provider);
  return {};
}

Answer<void> parse_cache(const Json& section, Options& options) {
  if (!section.is_object()) return bad_cache("binding cache config must be an object");
  if (!take(section, "enabled", options.cache_on)) return bad_cache("enabled must be a boolean");
  bool runtime_on = false;
  if (!take(section, "runtime_enabled", runtime_on)) return bad_cache("runtime_enabled must be a boolean");
  int64_t max_file_size = static_cast<int64_t>(options.config.cache.max_file_size_bytes);
  if (!take(section, "max_file_size_bytes", max_file_size) || max_file_size <= 0) {
    return bad_cache("max_file_size_bytes must be a positive integer");
  }
  options.config.cache.max_file_size_bytes = static_cast<uint64_t>(max_file_size);
  std::string traversal = "backend";
  if (!take(section, "traversal_mode", traversal)) return bad_cache("traversal_mode must be a string");
  if (traversal != "backend" && traversal != "cached_traversal") {
    return bad_cache(
        fmt::format("unsupported cachefs.traversal_mode: {}; expected backend or cached_traversal", traversal));
  }
  if (!take(section, "bypass_prefixes", options.config.cache.bypass_prefixes)) {
    return bad_cache("bypass_prefixes must be an array of strings");
  }
  if (options.cache_on || runtime_on) {
    if (auto parsed = parse_provider(section, options); !parsed) return parsed;
  }
  if (section.contains("redis")) {
    if (auto parsed = parse_redis(section["redis"], options.config.cache); !parsed) return parsed;
  }
  const std::string& mode = options.config.cache.redis.mode;
  const bool uses_redis = (options.cache_on || runtime_on) && options.config.cache.provider == "redis";
  if (uses_redis && mode != "standalone" && mode != "cluster" && mode != "sentinel") {
    return raise("RuntimeError",
                 fmt::format("Failed to build RAGFS stack: configuration error: cache provider init failed: invalid "
                             "cache argument: unsupported Redis mode {}; expected standalone, cluster, or sentinel",
                             mode));
  }
  if (uses_redis) options.redis = options.config.cache;
  return {};
}

// Some thirty years. Longer times mean "never", and would not fit a clock that counts nanoseconds.
constexpr double kMaxLockSecs = 1e9;

Answer<void> parse_pathlock(const Json& section, bool has_cache, Options& options) {
  if (!section.is_object()) return bad_value("pathlock config must be an object");
  constexpr std::array<std::string_view, 3> kKnown = {"provider", "lock_expire_secs", "lock_timeout_secs"};
  for (const auto& [key, unused] : section.items()) {
    if (std::ranges::find(kKnown, key) == kKnown.end()) {
      return bad_value(fmt::format("unsupported pathlock field: {}", key));
    }
  }
  std::string provider = "filesystem";
  if (!take(section, "provider", provider)) return bad_value("pathlock.provider must be a string");
  if (provider == "cache") {
    if (!feature::kRedis.built) return bad_value("pathlock.provider cache: " + feature::kRedis.missing_message());
    if (!has_cache) return bad_value("top-level cache config is required for cache-backed PathLock");
  } else if (provider != "memory" && provider != "filesystem") {
    return bad_value(fmt::format("unsupported pathlock.provider: {}; expected filesystem, memory, or cache", provider));
  }
  options.pathlock.provider = provider;
  const auto number = [&](const char* key, double& into) {
    const auto at = section.find(key);
    if (at == section.end() || at->is_null()) return true;
    if (!at->is_number()) return false;
    into = at->get<double>();
    return true;
  };
  if (!number("lock_expire_secs", options.pathlock.lock_expire_secs)) {
    return bad_value("pathlock.lock_expire_secs must be a number");
  }
  if (!std::isfinite(options.pathlock.lock_expire_secs) || options.pathlock.lock_expire_secs < 1.0) {
    return bad_value("pathlock.lock_expire_secs must be finite and >= 1.0");
  }
  if (!number("lock_timeout_secs", options.pathlock.lock_timeout_secs)) {
    return bad_value("pathlock.lock_timeout_secs must be a number");
  }
  if (!std::isfinite(options.pathlock.lock_timeout_secs) || options.pathlock.lock_timeout_secs < 0) {
    return bad_value("pathlock.lock_timeout_secs must be a finite non-negative number");
  }
  options.pathlock.lock_expire_secs = std::min(options.pathlock.lock_expire_secs, kMaxLockSecs);
  options.pathlock.lock_timeout_secs = std::min(options.pathlock.lock_timeout_secs, kMaxLockSecs);
  return {};
}

Answer<void> parse_encryption(const Json& section, Options& options) {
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
  const auto source = section["provider_type"].get<int64_t>();
  if (source < 0) return raise("OverflowError", "number too small to fit in target type");
  if (source > UINT8_MAX) return raise("OverflowError", "number too large to fit in target type");
  options.keys = std::make_shared<const KeyRing>(SecretKey(key), static_cast<uint8_t>(source));
  return {};
}

// Never plain bytes where a file asks for encrypted ones: without the section of a caller, the key is read here.
Answer<void> load_keys(const EncryptionConfig& encryption, Options& options) {
  if (options.keys != nullptr) return {};
  auto keys = open_keys(encryption);
  if (!keys) return raise("RuntimeError", "Invalid encryption config: " + keys.error().message);
  options.keys = std::move(*keys);
  return {};
}

Answer<void> parse_file_encryption(const Json& file, const std::string& path, Options& options) {
  if (file.value("/encryption/enabled"_json_pointer, Json()) != Json(true)) return {};
  const std::string provider = file.value("/encryption/provider"_json_pointer, "local");
  if (provider != "local") {
    return raise("RuntimeError", fmt::format("Invalid encryption config: the root key of provider {} is not asked for "
                                             "from here; give it in the section encryption",
                                             provider));
  }
  const std::string key_file =
      file.value("/encryption/local/key_file"_json_pointer, std::string("~/.openviking/master.key"));
  return load_keys({.root_key_file = resolve_host_path(key_file, path)}, options);
}

Answer<void> parse_git(const Json& section, Options& options) {
  if (!section.is_object()) return bad_value("git config must be an object");
  std::string backend = "local";
  bool enabled = false;
  if (!take(section, "backend", backend) || !take(section, "enabled", enabled)) {
    return raise("RuntimeError", "Invalid git config: a field has the wrong type");
  }
  if (backend != "local" && backend != "s3") return bad_value(fmt::format("unsupported git backend: {}", backend));
  if (enabled && !feature::kGit.built) return bad_value("git.enabled: " + feature::kGit.missing_message());
  if (enabled && !section.contains(backend)) return bad_value(fmt::format("[git.{}] missing", backend));
  options.git_backend = backend;
  if (!enabled || backend != "local") return {};  // git_* then say that it is disabled
  const Json& local = section["local"];
  if (!local.is_object() || !local.contains("base_dir")) {
    return raise("RuntimeError", "Invalid git config: missing field `base_dir`");
  }
  if (!take(local, "base_dir", options.git_dir)) {
    return raise("RuntimeError", "Invalid git config: invalid type of base_dir, expected a string");
  }
  return {};
}

Answer<void> parse_log(const Json& section, Options& options) {
  if (!section.is_object()) return raise("TypeError", "log: object cannot be cast as 'dict'");
  LogConfig log;
  std::string output;
  if (!take(section, "level", log.level) || !take(section, "output", output)) {
    return raise("TypeError", "log: a field's object cannot be cast as 'str'");
  }
  // Both streams are standard error: standard output is the program's own. Anything else names a file.
  if (output != "stdout" && output != "stderr") log.file = output;
  options.log = std::move(log);
  return {};
}

// Warns about the keys that OpenViking accepts in ov.conf but neither uses nor passes to the module.
void warn_about_file(const Json& file, const Json& agfs, const std::string& path, Options& options) {
  if (!agfs.is_object()) return;
  const auto ignored = [&](std::string_view key, std::string_view advice) {
    options.warnings.push_back(fmt::format("{}: {} has no effect and is ignored; {}", path, key, advice));
  };
  const auto is = [&](const char* section, const char* key, const char* value) {
    return agfs.contains(section) && agfs[section].contains(key) && agfs[section][key] == value;
  };
  if (agfs.value("timeout", Json(10)) != 10) ignored("storage.agfs.timeout", "remove it");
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

// The sections of an ov.conf that `config` does not give.
Answer<void> parse_file(const std::string& path, const Json& config, Options& options) {
  const char* what = config.contains("pathlock") ? "cache" : "PathLock";
  const auto text = read_file(path);
  if (!text) {
    return raise("RuntimeError",
                 fmt::format("Invalid {} config: failed to read OpenViking config {}", what, text.error().message));
  }
  const Json file = Json::parse(*text, nullptr, false, true);
  if (!file.is_object()) {
    return raise("RuntimeError", fmt::format("Invalid {} config: failed to parse OpenViking config {}", what, path));
  }
  if (auto parsed = parse_file_encryption(file, path, options); !parsed) return parsed;
  const Json agfs = file.value("/storage/agfs"_json_pointer, Json::object());
  if (agfs.contains("cache")) {
    return bad_cache(
        "storage.agfs.cache has been removed; use cache.provider/cache.params and "
        "storage.agfs.cachefs.backend=cache");
  }
  warn_about_file(file, agfs, path, options);
  const bool has_cache = file.contains("cache") || config.contains("cache");
  if (!config.contains("pathlock") && agfs.contains("pathlock")) {
    if (auto parsed = parse_pathlock(agfs["pathlock"], has_cache, options); !parsed) return parsed;
  }
  if (config.contains("cache") || !file.contains("cache")) return {};
  Json section = agfs.value("cachefs", Json::object());
  if (!file["cache"].is_object() || !section.is_object()) return bad_cache("cache and cachefs must be objects");
  section["enabled"] = section.value("backend", Json("")) == "cache";
  section.erase("backend");
  const std::string provider = file["cache"].value("provider", "redis");
  section["provider"] = provider;
  section[provider] = file["cache"].value("params", Json::object());
  return parse_cache(section, options);
}

// The cache section of RAGFS_CONFIG selects the provider. Limits that it does not mention stay as OpenViking set them.
void merge_cache(Config& own, Options& options) {
  const CacheConfig& given = options.config.cache;
  const CacheConfig defaults;
  const auto merge = [&](const std::string& key, auto member) {
    if (!own.places.contains("storage.agfs.cache." + key)) own.cache.*member = given.*member;
    if (given.*member == defaults.*member || given.*member == own.cache.*member) return;
    options.warnings.push_back(fmt::format("cache.{} is ignored, because {} sets it too", key, own.source));
  };
  merge("max_file_size_bytes", &CacheConfig::max_file_size_bytes);
  merge("bypass_prefixes", &CacheConfig::bypass_prefixes);
  if (options.cache_on && (given.provider != "embedded" || own.cache.provider != "embedded" || !own.cache.enabled)) {
    options.warnings.push_back(
        fmt::format("cache.provider {} and its parameters are not used for files, because {} configures the cache",
                    given.provider, own.source));
  }
  options.cache_on = own.cache.enabled;
}

// Our own file. What it says of the cache wins: it was written for this module.
Answer<void> parse_own_file(bool has_service_name, Options& options) {
  const char* path = ::getenv("RAGFS_CONFIG");
  if (path == nullptr || *path == '\0') return {};
  auto own = load_config(path, MountsNeeded::no);
  if (!own) return raise("RuntimeError", fmt::format("RAGFS_CONFIG: {}", own.error().message));
  const auto mentions = [&](const std::string& key) { return own->places.contains(key); };
  options.warnings.insert(options.warnings.end(), own->warnings.begin(), own->warnings.end());
  // The program reads the same variable, so one file may serve both.
  for (const char* key : {"storage.agfs.mounts", "storage.agfs.pathlock", "server"}) {
    if (mentions(key))
      options.warnings.push_back(own->place(key) + ": is for the program ragfs; the module ignores it");
  }
  const std::string& service_name = options.config.cache.name_space;
  if (has_service_name && mentions("storage.agfs.cache.namespace") && own->cache.name_space != service_name) {
    return raise("RuntimeError", fmt::format("RAGFS_CONFIG: {}: differs from service_name \"{}\"; remove it",
                                             own->place("storage.agfs.cache.namespace"), service_name));
  }
  if (has_service_name) own->cache.name_space = service_name;
  if (mentions("storage.agfs.cache")) {
    merge_cache(*own, options);
  } else {
    own->cache = options.config.cache;
  }
  const bool sets_level = mentions("log.level");
  options.config = std::move(*own);
  if (!options.config.log.file.empty() || (sets_level && !options.log)) options.log = options.config.log;
  if (sets_level) options.log->level = options.config.log.level;
  if (options.keys != nullptr && options.config.encryption.given()) {
    options.warnings.push_back(options.config.place("storage.agfs.encryption") +
                               ": is ignored, because OpenViking supplies the root key");
  }
  return load_keys(options.config.encryption, options);
}

// Warns about the keys of OpenViking's cache section that other keys make ineffective.
void warn_about_cache(Options& options) {
  const CacheConfig& cache = options.config.cache;
  const bool limited = cache.max_file_size_bytes != CacheConfig().max_file_size_bytes || !cache.bypass_prefixes.empty();
  if (limited && !options.cache_on && !options.config.places.contains("storage.agfs.cache")) {
    options.warnings.emplace_back(
        "cache.max_file_size_bytes and cache.bypass_prefixes have no effect: the cache is off");
  }
  if (!options.redis) return;
  Config redis;
  redis.cache = *options.redis;
  for (const UnusedKey& key : find_unused_keys(redis)) {
    options.warnings.push_back(key.message.substr(std::string_view("storage.agfs.").size()));
  }
}

}  // namespace

Answer<Options> parse_options(const std::string& config_path, const Json& config, const std::string& git_config_path) {
  Options options;
  const bool given = config.is_object();
  if (given || !config_path.empty()) {
    if (!given || !config.contains("service_name")) return bad_value("service_name is required");
    const auto service_name = config["service_name"].get<std::string>();
    options.config.cache.name_space = service_name.empty() ? "openviking-server" : service_name;
  }
  const Json sections = given ? config : Json::object();
  if (sections.contains("encryption")) {
    if (auto parsed = parse_encryption(sections["encryption"], options); !parsed)
      return std::unexpected(parsed.error());
  }
  if (!config_path.empty()) {
    if (auto parsed = parse_file(config_path, sections, options); !parsed) return std::unexpected(parsed.error());
  }
  if (!git_config_path.empty()) {
    const auto text = read_file(git_config_path);
    if (!text) return raise("RuntimeError", "read config_path " + text.error().message);
    if (!sections.contains("git")) {
      return raise("RuntimeError", "git_config_path is not supported; pass the section git in config instead");
    }
    options.warnings.emplace_back("git_config_path is ignored, because config has the section git");
  }
  const bool has_cache = sections.contains("cache");
  Answer<void> parsed;
  if (has_cache) parsed = parse_cache(sections["cache"], options);
  if (parsed && sections.contains("pathlock")) parsed = parse_pathlock(sections["pathlock"], has_cache, options);
  if (parsed && sections.contains("log")) parsed = parse_log(sections["log"], options);
  if (parsed && sections.contains("git")) parsed = parse_git(sections["git"], options);
  if (parsed) parsed = parse_own_file(given, options);
  if (!parsed) return std::unexpected(parsed.error());
  if (options.pathlock.provider == "cache" && !options.redis) {
    return bad_value("pathlock.provider cache needs the cache provider redis, enabled or runtime_enabled");
  }
  for (std::string& warning : ignored_client_options(sections)) options.warnings.push_back(std::move(warning));
  warn_about_cache(options);
  return options;
}

}  // namespace ragfs::openviking

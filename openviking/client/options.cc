// The constructor's sections are written into the ov.conf document, which translate_ov_conf() then reads as it does for
// the ragfs command. Only the sections that ov.conf cannot express are parsed here: the root key and `log`.
#include "openviking/client/options.h"

#include <fmt/format.h>
#include <stdlib.h>
#include <string.h>

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "openviking/client/ignored_options.h"
#include "openviking/client/module_log.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/config/json_document.h"
#include "ragfs/config/node.h"
#include "ragfs/config/ov_cache.h"
#include "ragfs/config/ov_conf.h"
#include "ragfs/config/overlay.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs::openviking {
namespace {

using Json = nlohmann::json;

std::unexpected<ClientError> bad_config(const std::string& text) { return fail_with("RuntimeError", text); }
std::unexpected<ClientError> bad_cache(const std::string& text) { return bad_config("Invalid cache config: " + text); }
std::unexpected<ClientError> bad_value(const std::string& text) { return fail_with("ValueError", text); }
std::unexpected<ClientError> bad_lock_provider(const std::string& name) {
  return bad_value(fmt::format("unsupported pathlock.provider: {}; expected filesystem, memory, or cache", name));
}

// Returns the exception and the message that upstream has for this error (tests/python/oracle_calls.json).
std::unexpected<ClientError> upstream_error(const OvConfError& error, const JsonDocument& conf) {
  const std::string& key = error.key;
  if (key.empty()) return provider_init_error(error.message);
  const std::string name = key.substr(key.rfind('.') + 1);
  const std::string value = conf.at(key).is_string() ? conf.at(key).get<std::string>() : "";
  if (key.starts_with("encryption")) return bad_config("Invalid encryption config: " + error.message);
  if (key.starts_with("storage.agfs.pathlock")) {
    if (name == "pathlock") return bad_value("pathlock config must be an object");
    if (name == "instance" || (value == "cache" && has_ov_instances(conf))) return bad_value(error.message);
    if (name == "lock_expire_secs") return bad_value("pathlock.lock_expire_secs must be finite and >= 1.0");
    if (name != "provider") return bad_value("pathlock.lock_timeout_secs must be a finite non-negative number");
    if (value != "cache") return bad_lock_provider(value);
    return bad_value(conf.has("cache") ? "cache-backed PathLock requires cache.provider=redis"
                                       : "top-level cache config is required for cache-backed PathLock");
  }
  if (key == "cache" || name == "cachefs") return bad_cache("cache and cachefs must be objects");
  if (key.starts_with("cache.instances")) return bad_cache(error.message);
  if (name == "provider") return bad_cache("unsupported cache.provider: " + value + "; expected redis or dynamic");
  if (name == "library" && value.empty()) return bad_cache("cache dynamic provider library must not be empty");
  if (name == "max_file_size_bytes") return bad_cache("max_file_size_bytes must be a positive integer");
  if (name == "bypass_prefixes") return bad_cache("bypass_prefixes must be an array of strings");
  if (name == "traversal_mode") {
    return bad_cache("unsupported cachefs.traversal_mode: " + value + "; expected backend or cached_traversal");
  }
  if (name != "mode") return bad_cache(error.message);
  return provider_init_error(fmt::format(
      "invalid cache argument: unsupported Redis mode {}; expected standalone, cluster, or sentinel", value));
}

ClientResult<JsonDocument> load_ov_conf(const std::string& path, const Json& sections) {
  if (path.empty()) return JsonDocument();
  // Upstream's error names the first section that it reads from the file, and ends as a Rust std::io::Error does.
  const char* const section = sections.contains("pathlock") ? "cache" : "PathLock";
  const Result<std::string> text = read_config_text(path);
  if (!text) {
    const int number = text.error().sys_errno;
    return bad_config(fmt::format("Invalid {} config: failed to read OpenViking config {}: {} (os error {})", section,
                                  path, ::strerror(number), number));
  }
  Result<JsonDocument> conf = JsonDocument::parse(*text, path);
  if (conf) return *std::move(conf);
  return bad_config(
      fmt::format("Invalid {} config: failed to parse OpenViking config {}", section, conf.error().message));
}

// Converts {"provider": "redis", "redis": {...}} to a provider section of ov.conf (ov_cache.h).
ClientResult<Json> provider_section_of(Json given, bool is_used) {
  if (!given.is_object()) return bad_cache("each of cache.instances must be an object");
  if (given["provider"].is_null()) given["provider"] = "redis";
  if (!given["provider"].is_string()) return bad_cache("provider must be a string");
  const std::string provider = without_outer_spaces(given["provider"].get<std::string>());
  if (is_used && provider != "redis" && provider != "dynamic" && !given[provider].empty()) {
    return bad_cache(fmt::format("the parameters of provider {} belong in the file that RAGFS_CONFIG names", provider));
  }
  // OpenViking omits the unknown keys of ov.conf from this section, so one that remains is the caller's mistake.
  if (provider == "redis" && given[provider].is_object()) {
    for (const auto& entry : given[provider].items()) {
      if (std::ranges::count(ov_redis_keys(), entry.key()) == 0)
        return bad_cache("unsupported cache.redis field: " + entry.key());
    }
  }
  return Json{{"provider", provider}, {"params", given[provider]}};
}

ClientResult<Json> instances_section_of(const Json& given, bool is_used) {
  if (!given.is_object()) return bad_cache("cache.instances must be an object");
  Json instances = Json::object();
  for (const auto& entry : given.items()) {
    RAGFS_ASSIGN_OR_RETURN(instances[entry.key()], provider_section_of(entry.value(), is_used));
  }
  return Json{{"instances", std::move(instances)}};
}

// Returns the section `storage.agfs.cachefs` for the constructor's cache section.
Json cachefs_section_of(const Json& section, const JsonDocument& conf) {
  Json cachefs = section;
  if (section.contains("cachefs")) cachefs.update(section["cachefs"]);
  cachefs["backend"] = section.value("enabled", Json()) == true ? "cache" : "local";
  if (!section.contains("runtime_enabled")) return cachefs;
  // Later releases of OpenViking omit these keys, or pass the lifetime 0 in place of the file's. The file's values
  // still apply, as they do in the command, because a prefix may protect data from being cached.
  if (cachefs["shared_redis_ttl_seconds"] == 0) cachefs["shared_redis_ttl_seconds"] = nullptr;
  for (const std::string key :
       {"max_file_size_bytes", "traversal_mode", "bypass_prefixes", "shared_redis_ttl_seconds"}) {
    if (cachefs[key].is_null()) cachefs[key] = conf.at("storage.agfs.cachefs." + key);
  }
  return cachefs;
}

// The constructor's cache section joins three sections of ov.conf, and has the parameters under the provider's name:
//   {"enabled": true, "runtime_enabled": true, "max_file_size_bytes": 1024, "provider": "redis", "redis": {...}}
// From OpenViking 0.5.6 on, it has this form:
//   {"enabled": true, "runtime_enabled": true, "cachefs": {"instance": "a"}, "instances": {"a": {"provider": ...}}}
ClientResult<void> replace_cache(const Json& section, JsonDocument& conf) {
  if (!section.is_object()) return bad_cache("binding cache config must be an object");
  bool is_used = false;
  for (const std::string key : {"enabled", "runtime_enabled"}) {
    const Json value = section.value(key, Json());
    if (!value.is_null() && !value.is_boolean()) return bad_cache(key + " must be a boolean");
    is_used = is_used || value == true;
  }
  if (!section.value("cachefs", Json::object()).is_object()) return bad_cache("cache.cachefs must be an object");
  const bool has_instances = section.contains("instances") || section.contains("cachefs");
  RAGFS_ASSIGN_OR_RETURN(Json cache, has_instances
                                         ? instances_section_of(section.value("instances", Json::object()), is_used)
                                         : provider_section_of(section, is_used));
  if (!is_used && conf.at("storage.agfs.pathlock.provider") == "cache") {
    return bad_value("pathlock.provider cache needs the cache provider redis, enabled or runtime_enabled");
  }
  // `runtime_enabled` makes the provider available for queues and locks, even if it holds no files. It does not say
  // which instance they use, and OpenViking also sets it for other purposes. A file with instances therefore decides,
  // so that the command chooses the same instance for the invalidation log.
  if (!is_used || !has_instances || !has_ov_instances(conf)) {
    conf.replace("storage.agfs.queuefs.backend", is_used ? "cache" : "sqlite");
  }
  conf.replace("cache", std::move(cache));
  conf.replace("storage.agfs.cachefs", cachefs_section_of(section, conf));
  return {};
}

ClientResult<void> replace_sections(const Json& sections, JsonDocument& conf) {
  conf.replace("service_name", sections.value("service_name", CacheConfig().name_space));
  if (sections.contains("encryption")) conf.replace("encryption", nullptr);  // OpenViking has fetched the key
  if (const auto pathlock = sections.find("pathlock"); pathlock != sections.end()) {
    if (!pathlock->is_object()) return bad_value("pathlock config must be an object");
    for (const auto& [key, value] : pathlock->items()) {
      if (std::ranges::count(ov_pathlock_keys(), key) == 0) return bad_value("unsupported pathlock field: " + key);
    }
    conf.replace("storage.agfs.pathlock", *pathlock);
    conf.replace("storage.transaction", nullptr);
  }
  if (sections.contains("coordination")) conf.replace("storage.agfs.coordination", sections["coordination"]);
  return sections.contains("cache") ? replace_cache(sections["cache"], conf) : ClientResult<void>();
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
  if (!encryption.key_service.empty()) {
    return bad_config(
        fmt::format("Invalid encryption config: cannot fetch the root key from provider {}; "
                    "pass the key in the encryption section",
                    encryption.key_service));
  }
  auto keys = open_keys(encryption, module_log());
  if (!keys) return bad_config("Invalid encryption config: " + keys.error().message);
  options.keys = std::move(*keys);
  return {};
}

// OpenViking takes `.openviking.lock` only to protect an embedded vector store.
bool uses_workspace_lock(const JsonDocument& conf) {
  if (conf.is_explicit_null("storage.vectordb")) return false;
  const Json& backend = conf.at("storage.vectordb.backend");
  if (!backend.is_null() && backend != "local" && backend != "cuvs") return false;
  const Json& skips = conf.at("storage.skip_process_lock");
  return parse_ov_boolean(skips.is_string() ? skips.get<std::string>() : skips.dump()) != true;
}

// Applies ov.conf and the sections that replace parts of it. Sets `options.cache_enabled` to whether OpenViking keeps
// files in its own provider; decide_caching() sets the final value.
ClientResult<void> apply_ov_conf(const std::string& path, const Json& sections, Options& options) {
  RAGFS_ASSIGN_OR_RETURN(auto conf, load_ov_conf(path, sections));
  options.warnings = ov_conf_warnings(conf);
  options.databases = ov_workspace(conf).databases;
  RAGFS_RETURN_IF_ERROR(replace_sections(sections, conf));
  const auto settings = translate_ov_conf(conf, OvScope::module);
  if (!settings) return upstream_error(settings.error(), conf);
  const Config& config = settings->config;
  if (!options.borrows_locks && !is_own_lock_provider(config.pathlock.provider)) {
    return bad_lock_provider(config.pathlock.provider);
  }
  options.warnings.insert(options.warnings.end(), config.warnings.begin(), config.warnings.end());
  options.cache_enabled = settings->files_use_provider;
  options.config.cache = config.cache;
  options.runtime = settings->runtime;
  options.cache_instances = settings->instances;
  options.bypass_prefixes = config.cache.bypass_prefixes;
  options.cached_traversal = settings->cached_traversal;
  options.pathlock = config.pathlock;
  // OpenViking handles conflicts itself, so only the command waits for a lock by default.
  if (!conf.has("storage.agfs.pathlock.lock_timeout_secs")) options.pathlock.lock_timeout_secs = 0;
  // OpenViking always sends both keys, and its `enabled: false` means only that files are not kept in its provider.
  const Json cache = sections.value("cache", Json::object());
  options.is_openviking = cache.contains("runtime_enabled");
  options.config.cache.enabled = cache.value("enabled", Json()) != false || options.is_openviking;
  options.has_openviking_cache = settings->files_use_provider && (options.is_openviking || !sections.contains("cache"));
  options.may_have_replicas = options.is_openviking && !uses_workspace_lock(conf);
  return load_keys(config.encryption, options);
}

void keep_git(const Json& section, Options& options) {
  options.git_section = section.dump();
  const auto text = [&](const char* pointer, const char* fallback) {
    const Json::json_pointer key(pointer);
    return section.contains(key) && section[key].is_string() ? section[key].get<std::string>() : fallback;
  };
  if (text("/backend", "") != "s3" || section.value("enabled", Json()) != true) return;
  options.snapshot_bucket = text("/s3/bucket", "");
  options.snapshot_prefix = text("/s3/prefix", ".ovgit");
}

ClientResult<void> parse_log(const Json& section, Options& options) {
  if (!section.is_object()) return fail_with("TypeError", "log: object cannot be cast as 'dict'");
  const Json level = section.value("level", Json());
  const Json output = section.value("output", Json());
  if (!(level.is_null() || level.is_string()) || !(output.is_null() || output.is_string())) {
    return fail_with("TypeError", "log: a field's object cannot be cast as 'str'");
  }
  LogConfig log;
  if (level.is_string()) log.level = level.get<std::string>();
  // "stdout" also selects standard error, because standard output belongs to the application. Other values are paths.
  if (output.is_string() && output != "stdout" && output != "stderr") log.file = output.get<std::string>();
  options.log = std::move(log);
  return {};
}

// Merges the YAML file that RAGFS_CONFIG names into `options`. `has_service_name`: the namespace in `options` is
// the constructor's service_name, so the file must not set a different one.
ClientResult<void> parse_ragfs_config(bool has_service_name, Options& options) {
  const char* path = ::getenv("RAGFS_CONFIG");
  if (path == nullptr || *path == '\0') return {};
  // load_overlay() returns the file's configuration, with OpenViking's values for the cache keys that the file omits
  // (overlay.h has the rules). The result replaces options.config below.
  auto file_config = load_overlay(path, options.runtime.value_or(options.config.cache));
  if (!file_config) return bad_config(fmt::format("RAGFS_CONFIG: {}", file_config.error().message));
  // Config::places holds the location of each key and section that appears in the YAML file.
  const auto sets_key = [&](const std::string& key) { return file_config->places.contains(key); };
  options.warnings.insert(options.warnings.end(), file_config->warnings.begin(), file_config->warnings.end());
  // The ragfs command reads the same variable, so one file may configure both.
  for (const char* key : {"storage.agfs.mounts", "storage.agfs.pathlock", "server"}) {
    if (sets_key(key)) {
      options.warnings.push_back(file_config->place(key) +
                                 ": applies only to the ragfs command; the module ignores it");
    }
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
  if (!sets_key("storage.agfs.cache")) file_config->cache = options.config.cache;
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

// Files are cached unless the user has written `enabled: false` or has set RAGFS_CACHE=off.
ClientResult<void> decide_caching(Options& options) {
  const Result<bool> is_on = is_module_cache_allowed();
  if (!is_on) return bad_config(is_on.error().message);
  CacheConfig& cache = options.config.cache;
  cache.enabled = options.cache_enabled = *is_on && cache.enabled;
  const bool limited = cache.max_file_size_bytes != CacheConfig().max_file_size_bytes || !cache.bypass_prefixes.empty();
  // If the YAML file has a cache section, the two values may come from that file instead of from OpenViking.
  if (limited && !options.cache_enabled && !options.config.places.contains("storage.agfs.cache")) {
    options.warnings.emplace_back(
        "cache.max_file_size_bytes and cache.bypass_prefixes have no effect: the cache is off");
  }
  return {};
}

}  // namespace

ClientResult<Options> parse_options(const std::string& config_path, const Json& config, const Json& git_section,
                                    bool borrows_locks) {
  Options options;
  options.borrows_locks = borrows_locks;
  const bool has_config = config.is_object();
  if ((has_config || !config_path.empty()) && !config.contains("service_name")) {
    return bad_value("service_name is required");
  }
  Json sections = has_config ? config : Json::object();
  if (!sections.contains("git") && git_section.is_object()) sections["git"] = git_section;
  ClientResult<void> parsed;
  if (sections.contains("encryption")) parsed = parse_encryption(sections["encryption"], options);
  if (parsed) parsed = apply_ov_conf(config_path, sections, options);
  if (parsed && sections.contains("log")) parsed = parse_log(sections["log"], options);
  if (sections.contains("git")) keep_git(sections["git"], options);
  if (parsed) parsed = parse_ragfs_config(has_config, options);
  if (parsed) parsed = decide_caching(options);
  RAGFS_RETURN_IF_ERROR(parsed);
  for (std::string& warning : ignored_client_options(sections)) options.warnings.push_back(std::move(warning));
  return options;
}

}  // namespace ragfs::openviking

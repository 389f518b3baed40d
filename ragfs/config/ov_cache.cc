#include "ragfs/config/ov_cache.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <array>
#include <cctype>
#include <string_view>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/config/scalars.h"
#include "ragfs/config/section_parser.h"

namespace ragfs {
namespace {

// OpenViking's defaults for a single provider, and for named instances.
constexpr int64_t kOvTtlSeconds = 3600;
constexpr int64_t kOvInstanceTtlSeconds = 300;
constexpr int64_t kOvInstanceConnectTimeoutMs = 10'000;
constexpr int64_t kOvInstanceCommandTimeoutMs = 5'000;
// The keys of `params` that have the same name and meaning in RAGFS.
constexpr std::array kSharedRedisKeys = {"endpoints",
                                         "username",
                                         "password_env",
                                         "master_name",
                                         "sentinel_username",
                                         "sentinel_password_env",
                                         "db",
                                         "pool_size",
                                         "connect_timeout_ms",
                                         "tls_insecure_skip_verify"};

// The service uses a provider if its section has the value "cache" under `selector`.
struct OvServiceKeys {
  OvService service;
  std::string_view section;
  std::string_view selector;
};
constexpr std::array<OvServiceKeys, 5> kOvServices = {{
    {OvService::files, "storage.agfs.cachefs", "backend"},
    {OvService::locks, "storage.agfs.pathlock", "provider"},
    {OvService::coordination, "storage.agfs.coordination", "provider"},
    {OvService::queues, "storage.agfs.queuefs", "backend"},
    {OvService::backups, "storage.agfs.backups", "provider"},
}};

// Returns the address that OpenViking's own module reads from `url`. Its default port for TLS is 6380.
std::string ov_redis_endpoint(std::string_view url) {
  std::string text = without_outer_spaces(url);
  const size_t scheme_end = text.find("://");
  if (scheme_end == std::string::npos) return text;
  for (size_t i = 0; i < scheme_end; ++i) {
    text[i] = static_cast<char>(std::tolower(static_cast<unsigned char>(text[i])));
  }
  if (!text.starts_with("redis")) return text;
  for (const char last : {'/', ':'}) {
    if (text.ends_with(last)) text.pop_back();
  }
  const bool has_port = text.rfind(':') > scheme_end && !text.ends_with(']');
  return text.starts_with("rediss://") && !has_port ? text + ":6380" : text;
}

void read_ov_redis(const JsonDocument& conf, const std::string& params, OvValues& values, CacheConfig& cache) {
  RedisSection& redis = cache.redis;
  cache.default_ttl_seconds = kOvTtlSeconds;
  if (has_ov_instances(conf)) {
    cache.default_ttl_seconds = kOvInstanceTtlSeconds;
    cache.operation_timeout_ms = kOvInstanceCommandTimeoutMs;
    redis.connect_timeout_ms = kOvInstanceConnectTimeoutMs;
  }
  values.record_place(params, "storage.agfs.cache.redis");
  for (const char* name : kSharedRedisKeys) {
    values.copy(key_path_in(params, name), key_path_in("storage.agfs.cache.redis", name));
  }
  if (const std::string mode = params + ".mode"; conf.has(mode)) {
    values.record_place(mode, "storage.agfs.cache.redis.mode");
    redis.mode = values.choice(mode, {"standalone", "cluster", "sentinel"}, OvSpelling::any_outer_spaces_and_case);
  }
  for (std::string& endpoint : redis.endpoints) endpoint = ov_redis_endpoint(endpoint);
  redis.given_password = values.secret(params + ".password");
  redis.given_sentinel_password = values.secret(params + ".sentinel_password");
  // OpenViking's module treats these values as absent if they are blank, but otherwise keeps their spaces.
  for (std::string* text : {&redis.username, &redis.password_env, &redis.given_password, &redis.sentinel_username,
                            &redis.sentinel_password_env, &redis.given_sentinel_password}) {
    if (without_outer_spaces(*text).empty()) text->clear();
  }
  values.copy(params + ".default_ttl_seconds", "storage.agfs.cache.default_ttl_seconds");
  // OpenViking 0.5.4 to 0.5.7 pass 0 for no limit. We bound every wait, so the default of its later releases applies.
  if (const std::string timeout = params + ".command_timeout_ms"; ov_number(conf.at(timeout)) == 0) {
    cache.operation_timeout_ms = kOvInstanceCommandTimeoutMs;
  } else {
    values.copy(timeout, "storage.agfs.cache.operation_timeout_ms");
  }
}

void read_ov_dynamic(const JsonDocument& conf, const std::string& params, OvValues& values, CacheConfig& cache) {
  const std::string key = params + ".library";
  cache.dynamic.library = values.text(key);
  if (cache.dynamic.library.empty()) return values.error(key, "is missing; provider dynamic needs its path");
  if (!cache.dynamic.library.starts_with('/')) return values.error(key, "must be an absolute path");
  nlohmann::json others = conf.at(params);
  others.erase("library");
  cache.dynamic.given_params = others.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  cache.default_ttl_seconds = kOvTtlSeconds;
}

}  // namespace

bool has_ov_instances(const JsonDocument& conf) { return conf.has("cache.instances") && !conf.has("cache.provider"); }

std::string ov_provider_name(const JsonDocument& conf, const std::string& section) {
  const nlohmann::json& name = conf.at(section + ".provider");
  return name.is_string() ? without_outer_spaces(name.get<std::string>()) : "";
}

std::string ov_provider_section(const JsonDocument& conf, OvService service) {
  for (const OvServiceKeys& keys : kOvServices) {
    if (keys.service != service || conf.at(fmt::format("{}.{}", keys.section, keys.selector)) != "cache") continue;
    if (!has_ov_instances(conf)) return "cache";
    const nlohmann::json& name = conf.at(fmt::format("{}.instance", keys.section));
    if (name.is_null()) return "cache.instances.default";
    return "cache.instances." + (name.is_string() ? name.get<std::string>() : name.dump());
  }
  return "";
}

std::string ov_main_provider_section(const JsonDocument& conf) {
  for (const OvServiceKeys& keys : kOvServices) {
    std::string section = ov_provider_section(conf, keys.service);
    if (section.empty()) continue;
    const bool is_suitable = keys.service == OvService::files || ov_provider_name(conf, section) == "redis";
    if (is_suitable || !has_ov_instances(conf)) return section;
  }
  return "";
}

void read_ov_provider(const JsonDocument& conf, const std::string& section, OvValues& values, CacheConfig& cache) {
  const std::string provider = section + ".provider";
  const std::string params = section + ".params";
  for (const std::string& key : {section, params}) {
    if (conf.has(key) && !conf.at(key).is_object()) return values.error(key, "must be a section");
  }
  if (!conf.has(section) && has_ov_instances(conf)) {
    return values.error(section, "is missing; add this instance, or correct the key `instance` that selects it");
  }
  if (!conf.has(provider)) {
    return values.error(conf.has(section) ? provider : section,
                        fmt::format("is missing; the backend \"cache\" needs a {}, such as redis", provider));
  }
  if (ov_provider_name(conf, section) == "redis") read_ov_redis(conf, params, values, cache);
  cache.provider = values.choice(provider, {"embedded", "redis", "mooncake", "yuanrong", "dynamic", "memory"},
                                 OvSpelling::any_outer_spaces);
  if (cache.provider == "memory") cache.provider = "embedded";
  values.record_place(provider, "storage.agfs.cache.provider");
  if (cache.provider == "dynamic") read_ov_dynamic(conf, params, values, cache);
}

Result<CacheConfig> translate_ov_provider(const JsonDocument& conf, const std::string& section,
                                          const std::string& service_name) {
  Config config;
  config.mounts_come_later = true;
  ParseReport report;
  config.source = report.file = conf.file();
  OvValues values(conf, config, report);
  read_ov_provider(conf, section, values, config.cache);
  if (!report.errors.empty()) return fail(ErrorCode::config, fmt::format("{}", fmt::join(report.errors, "\n")));
  config.places = std::move(report.places);
  RAGFS_RETURN_IF_ERROR(config.validate());
  config.cache.name_space = service_name;
  config.cache.enabled = false;
  return std::move(config.cache);
}

std::vector<std::string> ov_redis_keys() {
  std::vector<std::string> names(kSharedRedisKeys.begin(), kSharedRedisKeys.end());
  names.insert(names.end(), {"mode", "password", "sentinel_password", "default_ttl_seconds", "command_timeout_ms"});
  return names;
}

}  // namespace ragfs

#include "openviking/client/ignored_options.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <string_view>

namespace ragfs::openviking {
namespace {

using Json = nlohmann::json;
using OptionNames = std::vector<std::string_view>;

// "None" counts as unset because mount(), like upstream's, converts Python's None to that string.
bool is_unset(const Json& value) { return value.is_null() || value == "None" || value == ""; }

// Warns about each key of `section` that is set but not listed in `used`, unless its value equals that in `defaults`.
void warn_unless_used(const Json& section, std::string_view prefix, const OptionNames& used, const Json& defaults,
                      std::vector<std::string>& warnings) {
  if (!section.is_object()) return;
  for (const auto& [key, value] : section.items()) {
    if (std::ranges::count(used, key) > 0 || is_unset(value)) continue;
    if (defaults.contains(key) && defaults[key] == value) continue;
    warnings.push_back(fmt::format("{}{} has no effect and is ignored; remove it", prefix, key));
  }
}

// The mount() parameters that one type of backend reads, grouped by their expected JSON type. These lists repeat what
// mount_parameters.cc reads, and must be changed together with it.
struct BackendOptions {
  OptionNames strings;
  OptionNames booleans;
  OptionNames integers;  // not type-checked here: a wrong type is an error in mount_parameters.cc
};

BackendOptions backend_options(const std::string& type, const Json& parameters) {
  const auto is_set = [&](const char* key) { return !is_unset(parameters.value(key, Json())); };
  const Json backend = parameters.value("backend", Json());
  const bool sqlite = backend == "sqlite" || backend == "sqlite3";
  if (type == "localfs") return {.strings = {"local_dir"}};
  if (type == "queuefs") {
    if (sqlite) return {.strings = {"backend", "db_path"}, .integers = {"recover_stale_sec", "busy_timeout_ms"}};
    if (backend == "cache") return {.strings = {"backend", "service_name"}};
    return {.strings = {"backend"}};
  }
  if (type == "sqlfs") {
    // SQLite is the default. The other backends are database servers.
    if (sqlite || !backend.is_string() || !is_set("backend")) {
      return {.strings = {"backend", "db_path"},
              .booleans = {"cache_enabled"},
              .integers = {"busy_timeout_ms", "cache_ttl_seconds"}};
    }
    return {.strings = {"backend", "host", "user", "password", "database"},
            .booleans = {"cache_enabled"},
            .integers = {"port", "cache_ttl_seconds", "busy_timeout_ms", "stall_timeout_ms"}};
  }
  if (type != "s3fs") return {};
  BackendOptions s3{
      .strings = {"bucket", "region", "endpoint", "prefix", "profile", "ca_file", "normalize_encoding_chars",
                  "directory_marker_mode", "server_side_encryption", "sse_kms_key_id"},
      .booleans = {"disable_ssl", "use_ssl", "use_path_style", "disable_batch_delete", "auto_detect_content_type",
                   "cache_enabled"},
      .integers = {"stall_timeout_ms", "cache_ttl", "stat_cache_ttl"}};
  // An incomplete pair of credentials is ignored (mount_parameters.cc), so its keys then get a warning.
  if (is_set("access_key_id") && is_set("secret_access_key")) {
    s3.strings.insert(s3.strings.end(), {"access_key_id", "secret_access_key", "session_token"});
  }
  return s3;
}

}  // namespace

std::vector<std::string> ignored_client_options(const Json& config) {
  std::vector<std::string> warnings;
  if (!config.is_object()) return warnings;
  const auto section = [&](const char* name) { return config.value(name, Json::object()); };
  const Json none = Json::object();
  warn_unless_used(config, "", {"service_name", "cache", "pathlock", "log", "git", "encryption"}, none, warnings);
  warn_unless_used(section("log"), "log.", {"level", "output"}, none, warnings);
  warn_unless_used(section("encryption"), "encryption.", {"root_key", "provider_type"}, none, warnings);

  // Which keys of `cache` are used depends on two switches. `enabled` turns on the caching of files. `runtime_enabled`
  // makes the provider available for locks and queues, even if files are not cached. The provider's parameters are
  // under its name.
  const Json cache = section("cache");
  const bool enabled = cache.value("enabled", Json()) == true;
  const Json provider = cache.value("provider", Json());
  OptionNames used = {"enabled", "runtime_enabled"};
  if (enabled) used.emplace_back("traversal_mode");
  if (enabled || cache.value("runtime_enabled", Json()) == true) {
    used.emplace_back("provider");
    if (provider.is_null() || provider == "redis") used.emplace_back("redis");
    if (provider == "dynamic") used.emplace_back("dynamic");
  }
  // These two may take effect even without `enabled`, because the YAML file that the environment variable RAGFS_CONFIG
  // names can turn the cache on. warn_about_cache() in options.cc warns about them after that file has been read.
  used.insert(used.end(), {"max_file_size_bytes", "bypass_prefixes"});
  warn_unless_used(cache, "cache.", used, {{"provider", "redis"}, {"traversal_mode", "backend"}}, warnings);

  const Json git = section("git");
  if (git.value("enabled", Json()) != true) return warnings;
  const Json git_defaults = {
      {"default_branch", "main"}, {"author_name", "viking-bot"}, {"author_email", "bot@viking.local"}};
  const bool in_s3 = git.value("backend", Json()) == "s3";
  warn_unless_used(git, "git.", {"enabled", "backend", in_s3 ? "s3" : "local"}, git_defaults, warnings);
  if (!in_s3) {
    warn_unless_used(git.value("local", Json()), "git.local.", {"base_dir"}, none, warnings);
    return warnings;
  }
  const Json s3 = git.value("s3", none);
  OptionNames s3_used = {"bucket", "region", "endpoint", "prefix", "use_path_style", "cas_mode"};
  // An incomplete pair of credentials is ignored (git_options.cc).
  if (!is_unset(s3.value("access_key", Json())) && !is_unset(s3.value("secret_key", Json()))) {
    s3_used.insert(s3_used.end(), {"access_key", "secret_key"});
  }
  warn_unless_used(s3, "git.s3.", s3_used, none, warnings);
  return warnings;
}

Result<std::vector<std::string>> ignored_mount_options(const std::string& type, const Json& parameters) {
  const BackendOptions options = backend_options(type, parameters);
  // These are keys of a mount in the YAML file. Ignoring one could weaken security or consistency, so it is an error,
  // unless this type of backend reads it (s3fs reads ca_file and profile).
  for (const char* key : {"tls", "ca_file", "encrypted", "read_only", "cache", "revalidate_ms", "profile"}) {
    const Json value = parameters.value(key, Json());
    if (is_unset(value) || (value.is_string() && std::ranges::count(options.strings, key) > 0)) continue;
    return fail(ErrorCode::config, fmt::format("'{}' is not supported by mount(); remove it", key));
  }
  OptionNames used = options.integers;
  // client_mounts.cc reads these for all types of backend.
  used.insert(used.end(), {"durability", "server_encryption_enabled", "primary_encryption_enabled"});
  std::vector<std::string> warnings;
  const auto warn_if_wrong_type = [&](const OptionNames& names, Json::value_t kind, std::string_view kind_name) {
    for (const std::string_view key : names) {
      used.push_back(key);
      const Json value = parameters.value(std::string(key), Json());
      if (is_unset(value) || value.type() == kind) continue;
      warnings.push_back(fmt::format("{} option {} is ignored, because it must be a {}", type, key, kind_name));
    }
  };
  warn_if_wrong_type(options.strings, Json::value_t::string, "string");
  warn_if_wrong_type(options.booleans, Json::value_t::boolean, "boolean");
  // Values that OpenViking passes by default, and that therefore get no warning. "version" is passed to serverinfofs.
  const Json defaults = {{"version", "1.0.0"}, {"recover_stale_sec", 0}, {"busy_timeout_ms", 5000}};
  warn_unless_used(parameters, type + " option ", used, defaults, warnings);
  return warnings;
}

}  // namespace ragfs::openviking

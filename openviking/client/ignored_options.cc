#include "openviking/client/ignored_options.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <string_view>

#include "ragfs/config/scalars.h"

namespace ragfs::openviking {

using Json = nlohmann::json;

bool is_unset(const Json& value) { return value.is_null() || value == "None" || value == ""; }

void warn_unless_used(const Json& section, std::string_view prefix, const OptionNames& used, const Json& defaults,
                      std::vector<std::string>& warnings) {
  if (!section.is_object()) return;
  for (const auto& [key, value] : section.items()) {
    if (std::ranges::count(used, key) > 0 || is_unset(value)) continue;
    if (defaults.contains(key) && defaults[key] == value) continue;
    warnings.push_back(fmt::format("{}{} has no effect and is ignored; remove it", prefix, key));
  }
}

std::vector<std::string> ignored_client_options(const Json& config) {
  std::vector<std::string> warnings;
  if (!config.is_object()) return warnings;
  const auto section = [&](const char* name) { return config.value(name, Json::object()); };
  const Json none = Json::object();
  // `coordination` and `log.format` configure the module that OpenViking bundles.
  warn_unless_used(config, "", {"service_name", "cache", "pathlock", "coordination", "log", "git", "encryption"}, none,
                   warnings);
  warn_unless_used(section("log"), "log.", {"level", "output", "format"}, none, warnings);
  warn_unless_used(section("encryption"), "encryption.", {"root_key", "provider_type"}, none, warnings);

  // Which keys of `cache` are used depends on two switches. `enabled` turns on the caching of files. `runtime_enabled`
  // makes the provider available for locks and queues, even if files are not cached. The provider's parameters are
  // under its name.
  const Json cache = section("cache");
  const bool enabled = cache.value("enabled", Json()) == true;
  Json provider = cache.value("provider", Json());
  if (provider.is_string()) provider = without_outer_spaces(provider.get<std::string>());
  OptionNames used = {"enabled", "runtime_enabled", "shared_redis_ttl_seconds"};
  if (enabled) used.emplace_back("traversal_mode");
  if (cache.contains("instances") || cache.contains("cachefs")) {
    used.insert(used.end(), {"instances", "cachefs"});
    warn_unless_used(cache.value("cachefs", none), "cache.cachefs.",
                     {"enabled", "instance", "service_name", "shared_redis_ttl_seconds"}, none, warnings);
  } else if (enabled || cache.value("runtime_enabled", Json()) == true) {
    used.emplace_back("provider");
    if (provider.is_null() || provider == "redis") used.emplace_back("redis");
    if (provider == "dynamic") used.emplace_back("dynamic");
  }
  // These two may take effect even without `enabled`, because the YAML file that the environment variable RAGFS_CONFIG
  // names can turn the cache on. decide_caching() in options.cc warns about them after that file has been read.
  used.insert(used.end(), {"max_file_size_bytes", "bypass_prefixes"});
  warn_unless_used(cache, "cache.", used, {{"provider", "redis"}, {"traversal_mode", "backend"}}, warnings);

  const Json git = section("git");
  if (git.value("enabled", Json()) != true) return warnings;
  const Json git_defaults = {
      {"default_branch", "main"}, {"author_name", "viking-bot"}, {"author_email", "bot@viking.local"}};
  const bool in_s3 = git.value("backend", Json()) == "s3";
  warn_unless_used(git, "git.", {"enabled", "backend", "tuning", "snapshot", in_s3 ? "s3" : "local"}, git_defaults,
                   warnings);
  if (!in_s3) {
    warn_unless_used(git.value("local", Json()), "git.local.", {"base_dir"}, none, warnings);
    return warnings;
  }
  const Json s3 = git.value("s3", none);
  OptionNames s3_used = {"bucket", "region", "endpoint", "prefix", "use_path_style", "cas_mode"};
  // An incomplete pair of credentials is ignored.
  if (!is_unset(s3.value("access_key", Json())) && !is_unset(s3.value("secret_key", Json()))) {
    s3_used.insert(s3_used.end(), {"access_key", "secret_key"});
  }
  warn_unless_used(s3, "git.s3.", s3_used, none, warnings);
  return warnings;
}

}  // namespace ragfs::openviking

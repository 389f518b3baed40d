// The `config` subcommands: check, show, schema and keys.
#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "ragfs/base/features.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/cli/admin/admin_target.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/overlay.h"
#include "ragfs/config/schema.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/private_files.h"
#include "ragfs/runtime/setup/provider_descriptor.h"
#include "ragfs/runtime/tree/url.h"
#include "ragfs/server/http_server.h"

namespace ragfs::cli {
namespace {

// Loads the server's tokens and certificate, because `systemctl reload` must fail if the server rejects them.
// A missing file is only a warning, since a configuration may be checked on a machine without its secrets.
Result<void> check_server_credentials(Config& config) {
  const auto can_check = [&](const std::string& key, const std::string& file) {
    if (file.empty()) return false;
    std::error_code error;
    if (!std::filesystem::exists(file, error) && !error) {
      config.warnings.push_back(fmt::format("{}: {} does not exist; `serve` needs it", config.place(key), file));
    }
    return error || can_read_again(file);  // loading reports the error
  };
  RAGFS_RETURN_IF_ERROR(check_secrets_not_served(config));
  ServerConfig present = config.server;
  present.tokens_env.clear();  // the server has another environment
  if (!can_check("server.tokens_file", present.tokens_file)) present.tokens_file.clear();
  const bool has_certificate = can_check("server.tls_certificate_file", present.tls_certificate_file);
  const bool has_key = can_check("server.tls_key_file", present.tls_key_file);
  if (!has_certificate || !has_key) present.tls_certificate_file.clear();
  if constexpr (feature::kServer.built) return server::HttpServer::check_credentials(present);
  return {};
}

// Returns "KEY: VALUE" for each setting at or below `key` in which `running` differs from `shown`.
std::vector<std::string> differing_settings(const std::string& key, const Json& shown, const Json& running) {
  if (shown == running) return {};
  if (!shown.is_object() || !running.is_object()) return {fmt::format("{}: {}", key, dump(running))};
  std::vector<std::string> settings;
  for (const auto& [name, value] : running.items()) {
    const std::vector<std::string> inner =
        differing_settings(key.empty() ? name : key + "." + name, shown.value(name, Json()), value);
    settings.insert(settings.end(), inner.begin(), inner.end());
  }
  return settings;
}

// Warns of each setting in which a running module differs from `config`. That server was started with other files or
// variables than this command, or the files have changed since.
void compare_with_servers(Session& session, const Config& config) {
  const Json shown = parse_json(config_as_json(config));
  const bool caches_in_redis = provider_descriptor(config.cache.provider).uses_redis_server;
  const auto is_comparable = [&](std::string_view setting) {
    // The module gets its mounts and its log from OpenViking, and keeps the Redis settings of its locks elsewhere.
    if (setting.starts_with("storage.agfs.cache.redis.")) return caches_in_redis;
    if (setting.starts_with("storage.agfs.cache.coordination.redis")) return false;
    return setting.starts_with("storage.agfs.cache.") || setting.starts_with("python.") ||
           setting.starts_with("storage.agfs.pathlock.provider");
  };
  for (const AdminTarget& target : TargetFinder(session).find().value_or(std::vector<AdminTarget>())) {
    if (target.program != "Python module") continue;
    const Result<Json> running = target.call("config", Json::object(), session.context().deadline);
    if (!running) {
      session.console().warn("config show", "cannot compare with " + target.labelled(running.error()).message);
      continue;
    }
    for (const std::string& setting : differing_settings("", shown, *running)) {
      if (is_comparable(setting)) session.console().warn("config show", target.label() + " runs with " + setting);
    }
  }
}

}  // namespace

ExitCode run_config_check(Session& session, const std::string& file) {
  Console& console = session.console();
  // In `ragfs shell`, --config and --root belong to the shell itself, so they do not conflict with FILE.
  if (!file.empty() && !session.in_shell() && !(session.options().config_file + session.options().root).empty()) {
    return console.report("config check", ErrorCode::invalid_argument, "use only one of FILE, --config and --root");
  }
  if (!url_scheme(file).empty()) {
    return console.report("config check", ErrorCode::invalid_argument, "FILE must be a file; give a URL with --root");
  }
  auto config = file.empty() ? session.load(MountsNeeded::no) : load_config(file, MountsNeeded::no);
  const std::string source = file.empty() ? session.source() : file;
  if (!config) return console.report("config check", config.error());
  if (config->mounts.empty()) {
    config->warnings.push_back(config->place("storage.agfs.mounts") +
                               ": is empty, so only the Python module can use this file, through RAGFS_CONFIG");
  }
  // Every other command would fail if the root key could not be loaded.
  if (const auto keys = open_keys(config->encryption); !keys) {
    if (config->encryption.key_service.empty()) return console.report("config check", keys.error());
    // Only OpenViking can fetch the root key from a key service. The file is valid for OpenViking, so only warn.
    config->warnings.push_back(keys.error().message);
  }
  if (const auto available = check_provider_available(config->cache); config->cache.enabled && !available) {
    return console.report("config check", available.error());
  }
  if (const auto loaded = check_server_credentials(*config); !loaded) {
    return console.report("config check", loaded.error(), /*hint=*/"");
  }
  if (console.json()) {
    Json json = json_with_name("source", source);
    json["ok"] = true;
    json["warnings"] = config->warnings;
    console.print_json(std::move(json));
    return ExitCode::ok;
  }
  for (const std::string& warning : config->warnings) console.warn("config check", warning);
  console.line(fmt::format("{}: {}", console.name(source), console.styled(Style::good, "ok")));
  return ExitCode::ok;
}

ExitCode run_config_show(Session& session) {
  Console& console = session.console();
  Result<Config> loaded = session.load();
  if (loaded && loaded->is_ov_conf) loaded = with_module_settings(*std::move(loaded));
  if (!loaded) return console.report("config show", loaded.error());
  const Config config = without_secrets(*std::move(loaded));
  console.out(console.json() ? config_as_json(config) : escape_lines(escape_controls_in_json(config_as_yaml(config))));
  console.flush();
  if (config.is_ov_conf) compare_with_servers(session, config);
  return ExitCode::ok;
}

ExitCode run_config_schema(Session& session) {
  session.console().out(config_schema_json());
  return ExitCode::ok;
}

ExitCode run_config_keys(Session& session) {
  session.console().out(session.console().json() ? config_schema_json() : config_as_markdown());
  return ExitCode::ok;
}

}  // namespace ragfs::cli

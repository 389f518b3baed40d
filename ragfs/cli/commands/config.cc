// The `config` subcommands: check, show, schema and keys.
#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "ragfs/base/features.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/base/secret_text.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/schema.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/private_files.h"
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

// Hides the secrets in the NAME=VALUE items of an engine's environment.
void hide_secret_values(std::vector<std::string>& environment) {
  for (std::string& item : environment) {
    const std::string name = item.substr(0, item.find('='));
    const auto is_in_name = [&](const char* word) { return ::strcasestr(name.c_str(), word) != nullptr; };
    const auto words = {"pass", "pwd", "secret", "token", "key", "auth", "credential"};
    if (std::ranges::any_of(words, is_in_name) || url_has_credentials(item)) item = name + "=***";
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
  auto config = session.load();
  if (!config) return session.console().report("config show", config.error());
  hide_secret_values(config->cache.mooncake.environment);
  hide_secret_values(config->cache.yuanrong.environment);
  Console& console = session.console();
  console.out(console.json() ? config_as_json(*config)
                             : escape_lines(escape_controls_in_json(config_as_yaml(*config))));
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

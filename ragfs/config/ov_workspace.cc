#include "ragfs/config/ov_workspace.h"

#include <fmt/format.h>

#include <filesystem>

#include "ragfs/base/result_macros.h"
#include "ragfs/config/json_document.h"
#include "ragfs/config/node.h"
#include "ragfs/config/ov_values.h"
#include "ragfs/config/scalars.h"

namespace ragfs {
namespace {

struct OvStore {
  std::string_view name;
  std::string_view directory;    // within the workspace
  std::string_view own_section;  // the deprecated section that applies if there is no storage.meta_store
  std::string_view contents;
};

constexpr std::array<OvStore, 3> kOvStores = {{
    {kOvDatabaseNames[0], "_system", "server.account_store", "the accounts and API keys"},
    {kOvDatabaseNames[1], "_system/watch", "storage.watch_store", "the watches"},
    {kOvDatabaseNames[2], "compile_store", "storage.compile_store", "the compile settings"},
}};

std::string ov_text_or(const JsonDocument& conf, const std::string& key, const std::string& fallback) {
  return conf.at(key).is_string() ? conf.at(key).get<std::string>() : fallback;
}

bool ov_flag_or(const JsonDocument& conf, const std::string& key, bool fallback) {
  return parse_ov_boolean(ov_text_or(conf, key, conf.at(key).dump())).value_or(fallback);
}

// SQLite keeps its log next to the target of a symlink, so the other files of a database are found only from there.
std::string without_symlinks(const std::string& path) {
  std::error_code error;
  const std::filesystem::path resolved = std::filesystem::weakly_canonical(path, error);
  return error ? path : resolved.string();
}

void add_ov_store(const JsonDocument& conf, const OvStore& store, OvWorkspace& workspace) {
  const std::string section(conf.has("storage.meta_store") ? "storage.meta_store" : store.own_section);
  const std::string provider = in_lower_case(without_outer_spaces(ov_text_or(conf, section + ".provider", "file")));
  if (provider == "file") return;  // the data is among the files of the mount
  if (provider != "sqlite") {
    workspace.outside_backup.push_back(fmt::format("{} (in {})", store.contents, provider));
    return;
  }
  const std::string usual = fmt::format("{}/{}/{}", workspace.directory, store.directory, store.name);
  const std::string file = ov_user_path(ov_text_or(conf, section + ".params.path", usual));
  const bool is_required = store.name == kOvDatabaseNames[0] && conf.has("server.root_api_key");
  workspace.databases.push_back({std::string(store.name), without_symlinks(file), is_required});
}

}  // namespace

OvWorkspace ov_workspace(const JsonDocument& conf) {
  OvWorkspace workspace;
  workspace.directory = ov_user_path(ov_text_or(conf, "storage.workspace", "./data"));
  for (const OvStore& store : kOvStores) add_ov_store(conf, store, workspace);
  std::vector<std::string>& outside = workspace.outside_backup;
  outside.emplace_back("the vector index with its ACLs");
  if (ov_flag_or(conf, "git.enabled", true)) outside.emplace_back("the snapshots");
  outside.emplace_back("the queues and running tasks");
  if (ov_flag_or(conf, "oauth.enabled", false)) outside.emplace_back("the OAuth clients and tokens");
  if (ov_flag_or(conf, "encryption.enabled", false)) outside.emplace_back("the root key");
  if (conf.has("storage.meta_store.params.encryption_key")) {
    outside.emplace_back("storage.meta_store.params.encryption_key");
  }
  return workspace;
}

Result<OvWorkspace> ov_workspace(const Config& config) {
  if (!config.is_ov_conf) return OvWorkspace();
  std::error_code error;
  if (!std::filesystem::is_regular_file(config.source, error)) {
    return fail(ErrorCode::config,
                config.source + " cannot be read again to find OpenViking's databases; pass ov.conf as a regular file");
  }
  RAGFS_ASSIGN_OR_RETURN(const std::string text, read_config_text(config.source));
  RAGFS_ASSIGN_OR_RETURN(const JsonDocument conf, JsonDocument::parse(text, config.source));
  return ov_workspace(conf);
}

}  // namespace ragfs

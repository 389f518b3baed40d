#include "ragfs/cli/doctor/replica_state.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <string>
#include <string_view>
#include <vector>

#include "ragfs/config/json_document.h"
#include "ragfs/config/node.h"
#include "ragfs/config/scalars.h"

namespace ragfs::cli {
namespace {

// Returns "" if the key is absent. OpenViking ignores the case of a store's provider, and the spaces around it.
std::string normalized_setting(const JsonDocument& conf, std::string_view key) {
  const nlohmann::json& value = conf.at(key);
  if (value.is_null()) return "";
  return in_lower_case(without_outer_spaces(value.is_string() ? value.get<std::string>() : value.dump()));
}

bool allows_several_hosts(const JsonDocument& conf) {
  const std::string storage = normalized_setting(conf, "storage.agfs.backend");
  if (storage != "s3" && storage != "local_to_nas") return false;
  const std::string locks = normalized_setting(conf, "storage.agfs.pathlock.provider");
  if (locks == "memory" || locks == "sqlite") return false;
  // With an embedded vector store, OpenViking locks its workspace against a second server.
  const std::string index = normalized_setting(conf, "storage.vectordb.backend");
  const bool has_remote_index = !index.empty() && index != "local" && index != "cuvs";
  return has_remote_index || parse_ov_boolean(normalized_setting(conf, "storage.skip_process_lock")) == true;
}

// `meta_store` replaces the older sections, each of which configures one store.
std::string store_provider(const JsonDocument& conf, std::string_view older_section) {
  const std::string_view section = conf.has("storage.meta_store") ? "meta_store" : older_section;
  return normalized_setting(conf, fmt::format("storage.{}.provider", section));
}

// Returns one phrase for each store that the replicas do not share.
std::vector<std::string_view> effects_of_private_stores(const JsonDocument& conf) {
  std::vector<std::string_view> effects;
  // The provider `file` keeps each task in the shared storage. It is the default before OpenViking 0.5.7, and later
  // remains so only for a storage that already has such files.
  const std::string tasks = store_provider(conf, "task_store");
  if (tasks == "sqlite") effects.emplace_back("answers 404 for the tasks of the others");
  if (tasks.empty()) effects.emplace_back("can answer 404 for the tasks of the others (from OpenViking 0.5.7 on)");
  // For watches, that provider has one file, which each server rewrites from its own memory.
  const std::string watches = store_provider(conf, "watch_store");
  if (watches == "sqlite") effects.emplace_back("has its own watches");
  if (watches.empty() || watches == "file") effects.emplace_back("overwrites the watches of the others");
  if (store_provider(conf, "meta_store") == "sqlite") effects.emplace_back("has its own accounts");
  return effects;
}

}  // namespace

std::optional<Finding> check_replica_state(const Config& config) {
  const Result<std::string> text = read_config_text(config.source);
  if (!text) return std::nullopt;
  const Result<JsonDocument> conf = JsonDocument::parse(*text, config.source);
  if (!conf || !allows_several_hosts(*conf)) return std::nullopt;
  const std::vector<std::string_view> effects = effects_of_private_stores(*conf);
  if (effects.empty()) return Finding{.subject = "replicas", .detail = "they share their tasks and watches"};
  return Finding::warning(
      "replicas", fmt::format("if several servers use this storage, each one {}", fmt::join(effects, ", and ")),
      "a single server needs no change; for several, put storage.meta_store into PostgreSQL, which moves no account, "
      "key or watch; see \"Replicas with a shared cache\" in docs/guides/production.md");
}

}  // namespace ragfs::cli

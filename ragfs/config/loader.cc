#include "ragfs/config/loader.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "ragfs/base/result_macros.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/json_document.h"
#include "ragfs/config/node.h"
#include "ragfs/config/ov_conf.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/config/unused_keys.h"

namespace ragfs {
namespace {

Result<Config> parse_ov_conf(std::string_view text, const std::string& file, const CompleteConfig& complete) {
  RAGFS_ASSIGN_OR_RETURN(const JsonDocument conf, JsonDocument::parse(text, file));
  auto settings = translate_ov_conf(conf, OvScope::command);
  if (!settings) return fail(ErrorCode::config, settings.error().message);
  settings->config.is_ov_conf = true;
  for (std::string& warning : ov_conf_warnings(conf)) settings->config.warnings.push_back(std::move(warning));
  if (complete) complete(settings->config);
  return std::move(settings->config);
}

}  // namespace

Result<Config> parse_config(std::string_view text, const std::string& file, MountsNeeded mounts,
                            const CompleteConfig& complete) {
  if (is_json_document(text)) return parse_ov_conf(text, file, complete);
  RAGFS_ASSIGN_OR_RETURN(auto document, parse_document(text, file));
  ParseReport report;
  report.file = file;
  if (document.kind == Node::Kind::null) {
    return fail(ErrorCode::config, fmt::format("{}:1: the file is empty; it must name at least one mount under "
                                               "storage.agfs.mounts",
                                               file));
  }
  Config config;
  config.mounts_come_later = mounts == MountsNeeded::no;
  parse_section(config_section(), document, "", &config, report);
  config.source = file;
  config.places = std::move(report.places);
  config.warnings = std::move(report.warnings);
  // Check the rules between fields only if every field is valid. Otherwise one mistake could be reported twice.
  if (!report.errors.empty()) return fail(ErrorCode::config, fmt::format("{}", fmt::join(report.errors, "\n")));
  if (complete) complete(config);
  RAGFS_RETURN_IF_ERROR(config.validate());
  // An unused key is valid, but has no effect because of another key: for example, a `redis` section with provider
  // embedded. It is an error, unless its feature was turned off explicitly.
  RAGFS_RETURN_IF_ERROR(reject_unused_keys(config));
  for (UnusedKey& key : find_unused_keys(config)) config.warnings.push_back(std::move(key.message));
  return config;
}

Result<Config> load_config(const std::string& file, MountsNeeded mounts, const CompleteConfig& complete) {
  RAGFS_ASSIGN_OR_RETURN(auto text, read_config_text(file));
  return parse_config(text, file, mounts, complete);
}

bool has_ov_queues_in_provider(const Config& config) {
  if (!config.is_ov_conf) return false;
  const auto text = read_config_text(config.source);
  if (!text) return true;
  const Result<JsonDocument> conf = JsonDocument::parse(*text, config.source);
  return !conf || conf->at("storage.agfs.queuefs.backend") == "cache";
}

std::optional<CacheConfig> ov_queue_provider(const Config& config) {
  return has_ov_queues_in_provider(config) ? ov_provider(config) : std::nullopt;
}

std::optional<CacheConfig> ov_provider(const Config& config) {
  const auto text = read_config_text(config.source);
  if (!text) return std::nullopt;
  const Result<JsonDocument> conf = JsonDocument::parse(*text, config.source);
  if (!conf) return std::nullopt;
  const auto settings = translate_ov_conf(*conf, OvScope::command);
  if (!settings) return std::nullopt;
  return settings->runtime;
}

}  // namespace ragfs

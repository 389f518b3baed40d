#include "ragfs/config/loader.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "ragfs/base/result_macros.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/json_document.h"
#include "ragfs/config/node.h"
#include "ragfs/config/ov_cache.h"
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
  for (const auto& [name, instance] : settings->instances) {
    if (!instance) settings->config.warnings.push_back(instance.error().message);
  }
  if (complete) complete(settings->config);
  return std::move(settings->config);
}

Result<JsonDocument> read_ov_conf_again(const Config& config) {
  RAGFS_ASSIGN_OR_RETURN(const std::string text, read_config_text(config.source));
  return JsonDocument::parse(text, config.source);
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

bool has_ov_state_in_provider(const Config& config) {
  if (!config.is_ov_conf) return false;
  const Result<JsonDocument> conf = read_ov_conf_again(config);
  if (!conf) return true;
  const std::string main = ov_main_provider_section(*conf);
  const auto is_in_main = [&](OvService service) { return ov_provider_section(*conf, service) == main; };
  // Redis must not evict the counters of OpenViking's coordination either, because it skips jobs by comparing them.
  return !main.empty() && (is_in_main(OvService::queues) || is_in_main(OvService::coordination));
}

std::optional<OvQueues> ov_queues(const Config& config) {
  if (!config.is_ov_conf) return std::nullopt;
  const Result<JsonDocument> conf = read_ov_conf_again(config);
  const std::string section = conf ? ov_provider_section(*conf, OvService::queues) : "";
  if (section.empty()) return std::nullopt;
  return OvQueues{.provider = translate_ov_provider(*conf, section, config.cache.name_space),
                  .is_named_instance = has_ov_instances(*conf)};
}

std::optional<CacheConfig> ov_provider(const Config& config) {
  const Result<JsonDocument> conf = read_ov_conf_again(config);
  if (!conf) return std::nullopt;
  const auto settings = translate_ov_conf(*conf, OvScope::command);
  if (!settings) return std::nullopt;
  return settings->runtime;
}

}  // namespace ragfs

#include "ragfs/config/loader.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "ragfs/config/fields.h"
#include "ragfs/config/node.h"
#include "ragfs/config/ov_conf.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/config/unused_keys.h"

namespace ragfs {

Result<Config> parse_config(std::string_view text, const std::string& file, MountsNeeded mounts,
                            const CompleteConfig& complete) {
  const bool is_ov_conf = is_json_document(text);
  // OpenViking substitutes environment variables in its file, so the loader does too. RAGFS's YAML has no substitution.
  const std::string expanded = is_ov_conf ? expand_variables(text) : std::string();
  auto document = parse_document(is_ov_conf ? std::string_view(expanded) : text, file);
  if (!document) return std::unexpected(document.error());
  ParseReport report;
  report.file = file;
  if (is_ov_conf) {
    *document = translate_ov_conf(*document, report);
  } else if (document->kind == Node::Kind::null) {
    return fail(ErrorCode::config, fmt::format("{}:1: the file is empty; it must name at least one mount under "
                                               "storage.agfs.mounts",
                                               file));
  }
  Config config;
  config.mounts_come_later = mounts == MountsNeeded::no;
  parse_section(config_section(), *document, "", &config, report);
  config.source = file;
  config.places = std::move(report.places);
  config.warnings = std::move(report.warnings);
  config.command_warnings = std::move(report.command_warnings);
  // Check the rules between fields only if every field is valid. Otherwise one mistake could be reported twice.
  if (!report.errors.empty()) return fail(ErrorCode::config, fmt::format("{}", fmt::join(report.errors, "\n")));
  // A RAGFS document has no keys for literal secrets, so the translation omits them. They are copied from the text.
  if (is_ov_conf) add_ov_conf_secrets(expanded, config);
  if (complete) complete(config);
  if (auto valid = config.validate(); !valid) return std::unexpected(valid.error());
  // An unused key is valid, but has no effect because of another key: for example, a `redis` section with provider
  // embedded. It is an error, except in two cases that only cause a warning: its feature was turned off explicitly, or
  // the file is an ov.conf, in which OpenViking accepts such keys.
  if (auto used = reject_unused_keys(config); !used && !is_ov_conf) return std::unexpected(used.error());
  for (UnusedKey& key : find_unused_keys(config)) config.warnings.push_back(std::move(key.message));
  return config;
}

Result<Config> load_config(const std::string& file, MountsNeeded mounts, const CompleteConfig& complete) {
  auto text = read_config_text(file);
  if (!text) return std::unexpected(text.error());
  return parse_config(*text, file, mounts, complete);
}

}  // namespace ragfs

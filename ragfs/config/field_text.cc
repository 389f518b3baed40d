#include "ragfs/config/field_text.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstring>

#include "ragfs/base/secret_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/config/unused_keys.h"
#include "ragfs/config/variables.h"

namespace ragfs {
namespace {

std::string quote_text(const std::string& text) {
  std::string out = fmt::format("{}\"", literal_tag_for(text));
  for (const char c : text) {
    if (c == '"' || c == '\\') {
      out += '\\';
      out += c;
    } else if (static_cast<unsigned char>(c) < 0x20 || c == 0x7f) {
      out += fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
    } else {
      out += c;
    }
  }
  return out + "\"";
}

// Appends `section` to `out`. `prefix` is the section's path followed by a dot. `starts_list_item` puts "- " before the
// first key.
void append_yaml(const Section& section, const void* owner, const std::string& prefix,
                 const std::set<std::string>& omitted, int indent, bool starts_list_item, std::string& out) {
  for (const Field& field : section.fields) {
    const std::string path = prefix + field.name;
    if (omitted.contains(path)) continue;
    std::string indentation(static_cast<size_t>(indent), ' ');
    if (starts_list_item) indentation.replace(indentation.size() - 2, 2, "- ");
    starts_list_item = false;
    if (field.kind == FieldKind::section) {
      out += fmt::format("{}{}:\n", indentation, field.name);
      append_yaml(*field.section, field.member_of(owner), path + ".", omitted, indent + 2, false, out);
    } else if (field.kind == FieldKind::section_list) {
      out += fmt::format("{}{}:{}\n", indentation, field.name, field.count(owner) == 0 ? " []" : "");
      for (size_t i = 0; i < field.count(owner); ++i) {
        append_yaml(*field.section, field.element(owner, i), fmt::format("{}[{}].", path, i), omitted, indent + 4, true,
                    out);
      }
    } else {
      const std::string value = field_value_text(field, owner);
      if (!value.empty()) out += fmt::format("{}{}: {}\n", indentation, field.name, value);
    }
  }
}

// A subsection has no row, because its own table follows. Most tables have no key that a reload can change, and so need
// no column for that.
void append_key_table(const Section& section, const void* owner, const std::string& path, std::string& out) {
  const bool has_reloadable = std::ranges::any_of(section.fields, &Field::reloadable);
  std::string rows;
  for (const Field& field : section.fields) {
    if (field.kind == FieldKind::section || field.kind == FieldKind::section_list) continue;
    const std::string value = field.required ? "required" : "`" + field_value_text(field, owner) + "`";
    const char* change_by = field.reloadable ? " SIGHUP |" : " restart |";
    rows += fmt::format("| `{}` | {} | {} |{} {} |\n", field.name, value == "``" ? "" : value, allowed_text(field),
                        has_reloadable ? change_by : "", field.description);
  }
  if (rows.empty()) return;
  out += fmt::format("\n### `{}`\n\n{}\n\n| key | default | allowed |{} description |\n|---|---|---|{}---|\n{}", path,
                     section.description, has_reloadable ? " change by |" : "", has_reloadable ? "---|" : "", rows);
}

void append_markdown(const Section& section, const void* owner, const std::string& path, std::string& out) {
  append_key_table(section, owner, path, out);
  const MountConfig mount;  // supplies the defaults for the lists of mounts and backups
  for (const Field& field : section.fields) {
    const std::string field_path = key_path_in(path, field.name);
    if (field.kind == FieldKind::section && path.ends_with(".backups[]")) {
      out += fmt::format("\n`{}` has the same keys as in a mount.\n", field.name);
    } else if (field.kind == FieldKind::section) {
      append_markdown(*field.section, field.member_of(owner), field_path, out);
    } else if (field.kind == FieldKind::section_list) {
      append_markdown(*field.section, &mount, field_path + "[]", out);
    }
  }
}

void hide_secret_values(std::vector<std::string>& environment) {
  for (std::string& item : environment) {
    const std::string name = item.substr(0, item.find('='));
    const auto is_in_name = [&](const char* word) { return ::strcasestr(name.c_str(), word) != nullptr; };
    const auto words = {"pass", "pwd", "secret", "token", "key", "auth", "credential"};
    if (std::ranges::any_of(words, is_in_name) || url_has_credentials(item)) item = name + "=***";
  }
}

}  // namespace

std::string field_value_text(const Field& field, const void* owner) {
  if (!field.address) return "";  // a section_list has no address
  const void* member = field.member_of(owner);
  switch (field.kind) {
    case FieldKind::boolean: return *static_cast<const bool*>(member) ? "true" : "false";
    case FieldKind::optional_boolean: {
      const auto& value = *static_cast<const std::optional<bool>*>(member);
      if (!value) return "";
      return *value ? "true" : "false";
    }
    case FieldKind::integer: return fmt::format("{}", *static_cast<const int64_t*>(member));
    case FieldKind::optional_integer: {
      const auto& value = *static_cast<const std::optional<int64_t>*>(member);
      return value ? fmt::format("{}", *value) : "";
    }
    case FieldKind::bytes: return fmt::format("{}", *static_cast<const uint64_t*>(member));
    case FieldKind::number: return fmt::format("{}", *static_cast<const double*>(member));
    case FieldKind::choice: return *static_cast<const std::string*>(member);
    case FieldKind::text: return quote_text(*static_cast<const std::string*>(member));
    case FieldKind::text_list: {
      std::vector<std::string> items;
      for (const std::string& item : *static_cast<const std::vector<std::string>*>(member)) {
        items.push_back(quote_text(item));
      }
      return fmt::format("[{}]", fmt::join(items, ", "));
    }
    case FieldKind::section:
    case FieldKind::section_list: return "";
  }
  return "";
}

void visit_fields(const Section& section, const void* owner, const std::string& path, const FieldVisitor& visit) {
  for (const Field& field : section.fields) {
    const std::string field_path = key_path_in(path, field.name);
    if (field.kind == FieldKind::section) {
      visit_fields(*field.section, field.member_of(owner), field_path, visit);
    } else if (field.kind == FieldKind::section_list) {
      for (size_t i = 0; i < field.count(owner); ++i) {
        visit_fields(*field.section, field.element(owner, i), fmt::format("{}[{}]", field_path, i), visit);
      }
    } else {
      visit(field_path, field, owner);
    }
  }
}

Config without_secrets(Config config) {
  hide_secret_values(config.cache.mooncake.environment);
  hide_secret_values(config.cache.yuanrong.environment);
  return config;
}

std::string config_as_yaml(const Config& config) {
  std::set<std::string> omitted = inapplicable_keys(config);
  // Only a mount in S3 or a database checks its content. For any other mount, the key would suggest that it does.
  for (size_t i = 0; i < config.mounts.size(); ++i) {
    if (config.mounts[i].supports_exclusive()) continue;
    omitted.insert(fmt::format("storage.agfs.mounts[{}].content_revalidate_ms", i));
  }
  std::string out;
  append_yaml(config_section(), &config, "", omitted, 0, false, out);
  return out;
}

std::string config_as_markdown() {
  const Config defaults;
  std::string out;
  append_markdown(config_section(), &defaults, "", out);
  return out;
}

}  // namespace ragfs

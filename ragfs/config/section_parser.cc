#include "ragfs/config/section_parser.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <filesystem>
#include <span>

#include "ragfs/base/secret_text.h"
#include "ragfs/config/scalars.h"
#include "ragfs/config/variables.h"

namespace ragfs {
namespace {

// Returns the Damerau-Levenshtein distance (optimal string alignment), or 64 if a word has more than 64 characters.
size_t edit_distance(std::string_view a, std::string_view b) {
  if (a.size() > 64 || b.size() > 64) return 64;
  std::vector<std::vector<size_t>> d(a.size() + 1, std::vector<size_t>(b.size() + 1));
  for (size_t i = 0; i <= a.size(); ++i) d[i][0] = i;
  for (size_t j = 0; j <= b.size(); ++j) d[0][j] = j;
  for (size_t i = 1; i <= a.size(); ++i) {
    for (size_t j = 1; j <= b.size(); ++j) {
      d[i][j] = std::min({d[i - 1][j] + 1, d[i][j - 1] + 1, d[i - 1][j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1)});
      if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1]) {
        d[i][j] = std::min(d[i][j], d[i - 2][j - 2] + 1);
      }
    }
  }
  return d[a.size()][b.size()];
}

std::string number_text(double value) {
  return value == std::floor(value) && std::abs(value) < 1e18 ? fmt::format("{}", static_cast<int64_t>(value))
                                                              : fmt::format("{}", value);
}

std::string range_text(const Field& field) {
  const bool has_min = field.min > std::numeric_limits<double>::lowest();
  const bool has_max = field.max < std::numeric_limits<double>::max();
  if (has_min && has_max) return fmt::format(" from {} to {}", number_text(field.min), number_text(field.max));
  if (has_min) return fmt::format(" of at least {}", number_text(field.min));
  if (has_max) return fmt::format(" of at most {}", number_text(field.max));
  return "";
}

// Returns false for NaN and infinity too.
bool is_in_range(const Field& field, double value) { return value >= field.min && value <= field.max; }

// Omits a scalar's text, which may be a password, or all of a file with secrets that was given by mistake.
std::string describe_kind(const Node& node) { return node.kind == Node::Kind::scalar ? "a string" : node.describe(); }

// Parses the value of one field that is not a section.
class ValueParser {
 public:
  explicit ValueParser(ParseReport& report) : report_(report) {}

  void parse(const Field& field, const Node& node, const std::string& path, void* target) {
    path_ = path;
    if (node.kind == Node::Kind::null) {
      return error(node, fmt::format("has no value; {} is expected", allowed_text(field)));
    }
    switch (field.kind) {
      case FieldKind::boolean: return read_boolean(field, node, *static_cast<bool*>(target));
      case FieldKind::optional_boolean: return read_boolean(field, node, *static_cast<std::optional<bool>*>(target));
      case FieldKind::integer: return read_number(field, node, parse_whole, *static_cast<int64_t*>(target));
      case FieldKind::optional_integer:
        return read_number(field, node, parse_whole, *static_cast<std::optional<int64_t>*>(target));
      case FieldKind::bytes: return read_number(field, node, parse_byte_size, *static_cast<uint64_t*>(target));
      case FieldKind::number: return read_number(field, node, parse_real, *static_cast<double*>(target));
      case FieldKind::text:
      case FieldKind::choice: return read_text(field, node, *static_cast<std::string*>(target));
      case FieldKind::text_list: return read_list(field, node, *static_cast<std::vector<std::string>*>(target));
      case FieldKind::section:
      case FieldKind::section_list: return;  // handled by parse_section()
    }
  }

 private:
  void error(const Node& node, std::string_view message) { report_.add_error(node.line, path_, message); }
  void reject(const Field& field, const Node& node) {
    error(node, fmt::format("{} is not allowed; {} is expected", node.describe(), allowed_text(field)));
  }

  template <typename Target>
  void read_boolean(const Field& field, const Node& node, Target& target) {
    const std::optional<bool> value = parse_ov_boolean(node.text);
    if (!value) return reject(field, node);
    target = *value;
  }

  // The key determines the type, so a number may have quotes, as templates write it.
  template <typename Parse, typename Target>
  void read_number(const Field& field, const Node& node, Parse parse_text, Target& target) {
    const auto value = parse_text(node.text);
    if (!value || !is_in_range(field, static_cast<double>(*value))) return reject(field, node);
    target = *value;
  }

  void read_text(const Field& field, const Node& node, std::string& target) {
    if (node.kind != Node::Kind::scalar) return reject(field, node);
    if ((field.non_empty || field.required) && node.text.empty()) return reject(field, node);
    if (field.kind == FieldKind::choice && std::ranges::count(field.choices, node.text) == 0) {
      if (node.text.find_first_of(":@=") != std::string::npos) return reject(field, node);
      const std::string suggestion = nearest_word(node.text, field.choices);
      return error(node, fmt::format("\"{}\" is not allowed; {} is expected{}", node.text, allowed_text(field),
                                     suggestion.empty() ? "" : fmt::format("; did you mean \"{}\"?", suggestion)));
    }
    if (field.tree_paths && !node.text.starts_with('/')) return reject(field, node);
    const bool is_command_name = field.command && node.text.find('/') == std::string::npos;
    const bool is_memory = field.database && node.text == ":memory:";
    target = field.host_path && !is_command_name && !is_memory ? resolve_host_path(node.text, report_.file) : node.text;
  }

  void read_list(const Field& field, const Node& node, std::vector<std::string>& target) {
    if (node.kind != Node::Kind::sequence) {
      return error(node, fmt::format("{} is not allowed; {} is expected", describe_kind(node), allowed_text(field)));
    }
    std::vector<std::string> parsed;
    for (const Node& item : node.items) {
      if (item.kind != Node::Kind::scalar || item.text.empty() || (field.tree_paths && !item.text.starts_with('/'))) {
        error(item.line == 0 ? node : item,
              fmt::format("{} is not allowed in this list; {} is expected", item.describe(), allowed_text(field)));
        return;
      }
      parsed.push_back(field.host_path ? resolve_host_path(item.text, report_.file) : item.text);
    }
    target = std::move(parsed);
  }

  ParseReport& report_;
  std::string path_;
};

// Returns the problem of a YAML scalar that looks like an environment variable, or else "".
std::string variable_problem(const Field& field, const std::string& text) {
  const std::string_view variable = first_variable(text);
  if (variable.empty()) return "";
  const bool has_braces = variable.starts_with("${");
  const bool names_variable = field.name.ends_with("_env");
  const bool may_be_secret = !has_braces && (names_variable || text.find_first_of(":@=") != std::string::npos);
  std::string_view name = variable.substr(has_braces ? 2 : 1);
  if (may_be_secret) name = shown_variable(name);
  const std::string written = has_braces ? fmt::format("${{{}}}", name) : fmt::format("${}", name);
  if (names_variable) return fmt::format("{} is not allowed; write only the name of the variable, {}", written, name);
  return fmt::format(
      "the variable {} is not expanded, because only ov.conf has variables; write its value, or put !!str before the "
      "whole value for the literal text {}",
      name, written);
}

// Like parse_field(), with the rules for the text of a YAML value, which may be a list.
void parse_yaml_field(const Field& field, const Node& value, const std::string& key, void* member,
                      ParseReport& report) {
  for (const Node& scalar : value.items.empty() ? std::span(&value, 1) : std::span(value.items)) {
    if (scalar.text.contains('\0')) return report.add_error(scalar.line, key, "contains a NUL byte");
    if (scalar.is_literal) continue;
    const std::string problem = variable_problem(field, scalar.text);
    if (!problem.empty()) return report.add_error(scalar.line, key, problem);
  }
  parse_field(field, value, key, member, report);
}

const Field* find_field(const Section& section, std::string_view name) {
  for (const Field& field : section.fields) {
    if (field.name == name) return &field;
  }
  return nullptr;
}

void report_unknown_key(const Section& section, const NodeEntry& entry, const std::string& key_path,
                        ParseReport& report) {
  if (report.errors.size() >= kMaxReportedProblems) return;  // saves the search for a similar key
  for (const auto& [name, reason] : section.rejected_keys) {
    if (name == entry.key) return report.add_error(entry.line, key_path, reason);
  }
  std::vector<std::string> names;
  names.reserve(section.fields.size());
  for (const Field& field : section.fields) names.push_back(field.name);
  const std::string suggestion = nearest_word(entry.key, names);
  std::string message = "unknown key";
  if (!suggestion.empty()) message += fmt::format("; did you mean \"{}\"?", suggestion);
  message += fmt::format("; valid keys: {}", fmt::join(names, ", "));
  report.add_error(entry.line, key_path, message);
}

void parse_list_of_sections(const Field& field, const Node& node, const std::string& path, void* target,
                            ParseReport& report) {
  if (node.kind != Node::Kind::sequence) {
    return report.add_error(node.line, path,
                            fmt::format("{} is not allowed; a list of sections is expected", describe_kind(node)));
  }
  if (node.items.size() > kMaxListedSections) {
    return report.add_error(node.line, path,
                            fmt::format("has {} entries; the limit is {}", node.items.size(), kMaxListedSections));
  }
  for (size_t i = 0; i < node.items.size(); ++i) {
    const std::string key_path = fmt::format("{}[{}]", path, i);
    report.places[key_path] = {node.items[i].line, key_path};
    parse_section(*field.section, node.items[i], key_path, field.append(target), report);
  }
}

std::string problem_text(std::string_view file, int line, std::string_view key, std::string_view message) {
  return file.empty() ? fmt::format("{}: {}", key, message) : fmt::format("{}:{}: {}: {}", file, line, key, message);
}

}  // namespace

void ParseReport::add_error(int line, const std::string& key, std::string_view message) {
  if (errors.empty()) first_error_key = key;
  if (errors.size() < kMaxReportedProblems) errors.push_back(problem_text(file, line, key, message));
}

void ParseReport::add_warning(int line, const std::string& key, std::string_view message) {
  if (warnings.size() >= kMaxReportedProblems) return;
  warnings.push_back(problem_text(file, line, key, message));
}

std::string nearest_word(std::string_view word, const std::vector<std::string>& candidates) {
  std::string best;
  // Accept one edit per three characters, but at least one and at most three.
  size_t best_distance = std::max<size_t>(1, std::min<size_t>(3, word.size() / 3)) + 1;
  for (const std::string& candidate : candidates) {
    const size_t d = edit_distance(word, candidate);
    if (d < best_distance) {
      best_distance = d;
      best = candidate;
    }
  }
  return best;
}

std::string allowed_text(const Field& field) {
  const std::string unit = field.unit.empty() ? "" : fmt::format(" ({})", field.unit);
  switch (field.kind) {
    case FieldKind::boolean:
    case FieldKind::optional_boolean: return "true or false";
    case FieldKind::integer:
    case FieldKind::optional_integer: return "an integer" + range_text(field) + unit;
    case FieldKind::bytes: return "a size" + range_text(field) + " bytes, such as 1048576 or 64MiB";
    case FieldKind::number: return "a number" + range_text(field) + unit;
    case FieldKind::choice: return fmt::format("one of {}", fmt::join(field.choices, ", "));
    case FieldKind::text:
      if (field.tree_paths) return "an absolute path, such as /local";
      return field.non_empty || field.required ? "a non-empty string" : "a string";
    case FieldKind::text_list:
      return field.tree_paths ? "a list of absolute paths, such as [/local/tmp]" : "a list of strings";
    case FieldKind::section: return "a section";
    case FieldKind::section_list: return "a list of sections";
  }
  return "";
}

std::string resolve_host_path(const std::string& path, const std::string& file) {
  namespace fs = std::filesystem;
  if (path.empty() || path == "-") return path;
  fs::path resolved = path;
  if (path == "~" || path.starts_with("~/")) {
    const char* home = std::getenv("HOME");
    if (home != nullptr) resolved = fs::path(home) / (path.size() > 2 ? path.substr(2) : "");
  }
  std::error_code error;
  if (resolved.is_relative()) resolved = fs::absolute(fs::path(file).parent_path() / resolved, error);
  if (error) return path;
  std::string text = resolved.lexically_normal().string();
  while (text.size() > 1 && text.ends_with('/')) text.pop_back();
  return text;
}

void parse_field(const Field& field, const Node& node, const std::string& key, void* member, ParseReport& report) {
  ValueParser(report).parse(field, node, key, member);
}

void parse_section(const Section& section, const Node& node, const std::string& path, void* target,
                   ParseReport& report) {
  const std::string display_path = path.empty() ? "(top)" : path;
  // An empty section means all defaults. An empty list item, such as mounts[0], is an error.
  if (node.kind == Node::Kind::null && !path.ends_with(']')) return;
  if (node.kind != Node::Kind::map) {
    return report.add_error(node.line == 0 ? 1 : node.line, display_path,
                            fmt::format("{} is not allowed; a section is expected", describe_kind(node)));
  }
  for (const NodeEntry& entry : node.entries) {
    // In YAML, `{password:secret}` is one key. Messages omit the part that was meant as the value.
    const size_t separator = entry.key.find_first_of(":= ");
    const std::string key_path =
        key_path_in(path, separator == std::string::npos ? entry.key : entry.key.substr(0, separator + 1) + "***");
    const Field* field = find_field(section, entry.key);
    report.places[key_path] = {entry.line, key_path};
    if (field == nullptr) {
      report_unknown_key(section, entry, key_path, report);
    } else if (field->kind == FieldKind::section) {
      parse_section(*field->section, entry.value, key_path, field->address(target), report);
    } else if (field->kind == FieldKind::section_list) {
      parse_list_of_sections(*field, entry.value, key_path, target, report);
    } else {
      parse_yaml_field(*field, entry.value, key_path, field->address(target), report);
    }
  }
  for (const Field& field : section.fields) {
    if (field.required && node.find(field.name) == nullptr) {
      report.add_error(node.line, key_path_in(path, field.name),
                       fmt::format("is missing; {} is expected", allowed_text(field)));
    }
  }
}

}  // namespace ragfs

#include "ragfs/config/ov_values.h"

#include <fmt/format.h>
#include <pwd.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>
#include <optional>

#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/scalars.h"

namespace ragfs {
namespace {

// The entries of a section are omitted, because no single field accepts one.
Node node_of(const nlohmann::json& value, int line) {
  Node node;
  node.line = line;
  if (value.is_object()) {
    node.kind = Node::Kind::map;
  } else if (value.is_array()) {
    node.kind = Node::Kind::sequence;
    for (const nlohmann::json& item : value) node.items.push_back(node_of(item, line));
  } else if (!value.is_null()) {
    node.kind = Node::Kind::scalar;
    node.quoted = value.is_string();
    node.text = value.is_string() ? value.get<std::string>() : value.dump();
  }
  return node;
}

// An empty `user` is that of this process.
std::optional<std::string> home_directory_of(const std::string& user) {
  if (const char* const home = std::getenv("HOME"); home != nullptr && user.empty()) return home;
  std::array<char, 16'384> buffer{};
  passwd entry{};
  passwd* found = nullptr;
  const int error = user.empty() ? ::getpwuid_r(::getuid(), &entry, buffer.data(), buffer.size(), &found)
                                 : ::getpwnam_r(user.c_str(), &entry, buffer.data(), buffer.size(), &found);
  if (error != 0 || found == nullptr) return std::nullopt;
  return found->pw_dir;
}

}  // namespace

std::string ov_absolute_path(const std::string& path) {
  std::error_code error;
  std::filesystem::path absolute = std::filesystem::current_path(error) / path;
  // After a symlink, `..` is the parent of the link's target.
  if (path.contains("..")) {
    std::filesystem::path real = std::filesystem::weakly_canonical(absolute, error);
    if (!error) absolute = std::move(real);
  }
  return resolve_host_path(absolute.string(), "");
}

std::string ov_user_path(const std::string& path) {
  if (!path.starts_with('~')) return ov_absolute_path(path);
  const size_t slash = std::min(path.find('/'), path.size());
  const std::optional<std::string> home = home_directory_of(path.substr(1, slash - 1));
  return ov_absolute_path(home ? *home + path.substr(slash) : path);
}

std::optional<double> ov_number(const nlohmann::json& value) {
  if (value.is_boolean()) return value == true ? 1 : 0;
  return parse_real(value.is_string() ? value.get<std::string>() : value.dump());
}

OvValues::OvValues(const JsonDocument& conf, Config& config, ParseReport& report) : conf_(conf), report_(report) {
  visit_fields(config_section(), &config, "", [&](const std::string& path, const Field& field, const void* owner) {
    members_[path] = {&field, const_cast<void*>(field.member_of(owner))};  // `config` is not const
  });
}

void OvValues::reject(const std::string& key, std::string_view expected) {
  error(key, fmt::format("{} is not allowed; {} is expected", node(key).describe(), expected));
}

void OvValues::record_place(const std::string& key, const std::string& path) {
  if (!conf_.file().empty()) report_.places[path] = {.line = conf_.line(key), .shown = key};
}

std::string OvValues::text(const std::string& key, const std::string& fallback) {
  if (conf_.at(key).is_string()) return conf_.at(key).get<std::string>();
  if (conf_.has(key)) reject(key, "a string");
  return fallback;
}

std::string OvValues::secret(const std::string& key) {
  if (conf_.at(key).is_string() || !conf_.has(key)) return text(key);
  error(key, "must be a string");
  return "";
}

bool OvValues::boolean(const std::string& key, bool fallback) {
  const std::optional<bool> value = parse_ov_boolean(node(key).text);
  if (!value && conf_.has(key)) reject(key, "true or false");
  return value.value_or(fallback);
}

std::string OvValues::choice(const std::string& key, const std::vector<std::string>& allowed, OvSpelling spelling) {
  std::string value = allowed.front();
  Node word = node(key);
  if (spelling != OvSpelling::exact) word.text = without_outer_spaces(word.text);
  if (spelling == OvSpelling::any_outer_spaces_and_case) word.text = in_lower_case(word.text);
  if (conf_.has(key)) parse_field(Field().one_of(allowed), word, key, &value, report_);
  return value;
}

void OvValues::copy(const std::string& key, const std::string& path) {
  if (!conf_.has(key)) return;
  const auto [field, member] = members_.at(path);
  record_place(key, path);
  Node value = node(key);
  const bool is_text = field->kind == FieldKind::text || field->kind == FieldKind::choice;
  if (conf_.at(key).is_boolean() && !is_text) value.text = conf_.at(key) == true ? "1" : "0";  // as in Python
  // OpenViking has no upper limits, so a larger size or time is no error. A database number must not change.
  if (const std::optional<double> number = parse_real(value.text); number && !is_text) {
    value.text = fmt::format("{}", *number);
    if (*number > field->max && field->name != "db") {
      value.text = fmt::format("{:.0f}", field->max);
      warn(key, fmt::format("is reduced from {} to the limit of {}", node(key).text, value.text));
    }
  }
  parse_field(*field, value, key, member, report_);
}

void OvValues::copy_parameter(const std::string& key, const std::string& path) {
  const FieldKind kind = members_.at(path).first->kind;
  const nlohmann::json& value = conf_.at(key);
  if (value.is_null()) return;
  if (kind == FieldKind::boolean && !value.is_boolean()) return warn(key, "is ignored, because it must be a boolean");
  if (kind == FieldKind::text && !value.is_string()) return warn(key, "is ignored, because it must be a string");
  copy(key, path);
}

Node OvValues::node(const std::string& key) const { return node_of(conf_.at(key), conf_.line(key)); }

}  // namespace ragfs

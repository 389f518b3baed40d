// Field and Section: the table that describes every configuration key.
//
// The parser, the JSON Schema, `ragfs config show` and docs/reference/config.md all use this table (fields.cc), so they
// cannot disagree. A Field has a name, a type, limits, a description, and accessors for its member of a config struct.
// Rules that involve several fields belong in Config::validate().
// Thread safety: immutable after construction.
#pragma once

#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

namespace ragfs {

inline constexpr double kTiB = 1ULL << 40;

inline constexpr size_t kMaxListedSections = 4096;  // the mounts of a configuration, or the backups of a mount

enum class FieldKind : uint8_t {
  boolean,           // bool
  optional_boolean,  // std::optional<bool>
  integer,           // int64_t
  optional_integer,  // std::optional<int64_t>
  bytes,             // uint64_t; "64MiB" is accepted as well
  number,            // double
  text,              // std::string
  choice,            // std::string, one of `choices`
  text_list,         // std::vector<std::string>
  section,           // a nested struct, described by `section`
  section_list,      // std::vector of such structs
};

struct Section;

struct Field {
  std::string name;
  FieldKind kind = FieldKind::text;
  std::string description;  // help text for the operator
  std::string unit;         // "ms", "s", "bytes", "" = none
  double min = std::numeric_limits<double>::lowest();
  double max = std::numeric_limits<double>::max();
  std::vector<std::string> choices;
  const Section* section = nullptr;
  bool required = false;
  bool non_empty = false;   // text must not be ""
  bool command = false;     // an executable; a name without a slash is left for a $PATH lookup
  bool host_path = false;   // a local path: expands "~/"; relative to the configuration file's directory
  bool database = false;    // an SQLite file, or ":memory:"
  bool tree_paths = false;  // RAGFS paths, which must begin with '/'
  bool reloadable = false;  // `ragfs serve` applies a change on SIGHUP

  // Type-erased accessors. The first argument, called `owner`, points to the struct that contains the field.
  std::function<void*(void*)> address;                      // all kinds but section_list: the address of the member
  std::function<void*(void*)> append;                       // section_list: appends a default element and returns it
  std::function<size_t(const void*)> count;                 // section_list: the number of elements
  std::function<const void*(const void*, size_t)> element;  // section_list: the element at an index

  const void* member_of(const void* owner) const { return address(const_cast<void*>(owner)); }

  // Setters for chaining on a temporary: field("port", &ExampleSection::port).help("TCP port.").range(1, 65535).
  Field&& help(std::string text) && { return description = std::move(text), std::move(*this); }
  Field&& range(double low, double high) && { return min = low, max = high, std::move(*this); }
  Field&& range(double low, double high, std::string in_unit) && {
    return min = low, max = high, unit = std::move(in_unit), std::move(*this);
  }
  Field&& one_of(std::vector<std::string> allowed) && {
    return kind = FieldKind::choice, choices = std::move(allowed), std::move(*this);
  }
  Field&& is_required() && { return required = true, std::move(*this); }
  Field&& not_empty() && { return non_empty = true, std::move(*this); }
  Field&& is_host_path() && { return host_path = true, std::move(*this); }
  Field&& is_command() && { return command = host_path = true, std::move(*this); }
  Field&& is_database_path() && { return database = host_path = true, std::move(*this); }
  Field&& is_reloadable() && { return reloadable = true, std::move(*this); }
  Field&& are_tree_paths() && { return tree_paths = true, std::move(*this); }
};

struct Section {
  std::string description;
  std::vector<Field> fields;
  // Unsupported keys that have a specific error message, as (key, message).
  std::vector<std::pair<std::string, std::string>> rejected_keys;
};

// Returns the path of the key `name` in the section at `path`, which is "" for the top level.
inline std::string key_path_in(const std::string& path, const std::string& name) {
  return path.empty() ? name : path + "." + name;
}

// Returns the entry of Section::rejected_keys for a secret that must be given as `key`_env or `key`_file.
inline std::pair<std::string, std::string> rejected_secret(const std::string& key) {
  return {key, "secrets are not allowed in this file; use " + key + "_env or " + key + "_file"};
}

// Describes a member that holds a value. The kind follows from the member's type.
template <typename Struct, typename Value>
Field field(std::string name, Value Struct::* member) {
  Field f;
  f.name = std::move(name);
  if constexpr (std::is_same_v<Value, bool>) f.kind = FieldKind::boolean;
  if constexpr (std::is_same_v<Value, std::optional<bool>>) f.kind = FieldKind::optional_boolean;
  if constexpr (std::is_same_v<Value, int64_t>) f.kind = FieldKind::integer;
  if constexpr (std::is_same_v<Value, std::optional<int64_t>>) f.kind = FieldKind::optional_integer;
  if constexpr (std::is_same_v<Value, uint64_t>) f.kind = FieldKind::bytes;
  if constexpr (std::is_same_v<Value, double>) f.kind = FieldKind::number;
  if constexpr (std::is_same_v<Value, std::vector<std::string>>) f.kind = FieldKind::text_list;
  if (f.kind == FieldKind::bytes) f.unit = "bytes";
  f.address = [member](void* owner) -> void* { return &(static_cast<Struct*>(owner)->*member); };
  return f;
}

// Describes a member that is a nested struct. `spec` must outlive the field.
template <typename Struct, typename Value>
Field section(std::string name, Value Struct::* member, const Section& spec) {
  Field f = field(std::move(name), member);
  f.kind = FieldKind::section;
  f.section = &spec;
  f.description = spec.description;
  return f;
}

// Describes a section of the file whose keys are members of the enclosing struct.
inline Field group(std::string name, const Section& spec) {
  Field f;
  f.name = std::move(name);
  f.kind = FieldKind::section;
  f.section = &spec;
  f.description = spec.description;
  f.address = [](void* owner) { return owner; };
  return f;
}

// Describes a member that is a vector of structs.
template <typename Struct, typename Value>
Field section_list(std::string name, std::vector<Value> Struct::* member, const Section& spec) {
  Field f;
  f.name = std::move(name);
  f.kind = FieldKind::section_list;
  f.section = &spec;
  f.description = spec.description;
  f.append = [member](void* owner) -> void* { return &(static_cast<Struct*>(owner)->*member).emplace_back(); };
  f.count = [member](const void* owner) { return (static_cast<const Struct*>(owner)->*member).size(); };
  f.element = [member](const void* owner, size_t i) -> const void* {
    return &(static_cast<const Struct*>(owner)->*member)[i];
  };
  return f;
}

}  // namespace ragfs

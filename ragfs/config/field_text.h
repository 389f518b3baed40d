// Formats configuration values as text, for `ragfs config show`, for docs/reference/config.md, and for comparing
// configurations field by field. A Field describes one configuration key, and a Section a group of keys (field.h).
// Thread safety: pure functions.
#pragma once

#include <functional>
#include <string>

#include "ragfs/config.h"
#include "ragfs/config/field.h"

namespace ragfs {

// Returns the value in YAML flow style, or "" for an unset optional value. `owner` is the struct that contains the
// field.
std::string field_value_text(const Field& field, const void* owner);

// Calls `visit` for every field that is not a section, in the order of the table (fields.h), with its full path.
// `owner` is the struct that `section` describes, and `path` is the key path of `section` ("" for the top level).
using FieldVisitor = std::function<void(const std::string& path, const Field& field, const void* owner)>;
void visit_fields(const Section& section, const void* owner, const std::string& path, const FieldVisitor& visit);

// Hides the secrets in the NAME=VALUE items of the engines' environments. No other key holds a secret.
Config without_secrets(Config config);

// Returns the configuration as YAML that load_config() accepts. Omits the keys that have no effect in this
// configuration, such as the section of another provider; see inapplicable_keys() in unused_keys.h.
std::string config_as_yaml(const Config& config);
// Returns the configuration as JSON, including inapplicable keys.
std::string config_as_json(const Config& config);
// Returns the generated part of docs/reference/config.md: one table of keys per section.
std::string config_as_markdown();

}  // namespace ragfs

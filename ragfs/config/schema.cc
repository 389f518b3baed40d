#include "ragfs/config/schema.h"

#include <nlohmann/json.hpp>

#include "ragfs/config.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/json/json.h"

namespace ragfs {
namespace {

void add_range(Json& out, const Field& field) {
  if (field.min > std::numeric_limits<double>::lowest()) out["minimum"] = json_number(field.min);
  if (field.max < std::numeric_limits<double>::max()) out["maximum"] = json_number(field.max);
}

// In this file, `owner` points to a configuration struct: the one that contains `field`, or the one that `section`
// describes. The *_schema() functions receive a default-constructed struct and report its values as the defaults.
Json section_schema(const Section& section, const void* owner);

Json type_schema(const Field& field) {
  Json out;
  switch (field.kind) {
    case FieldKind::boolean:
    case FieldKind::optional_boolean: out["type"] = "boolean"; break;
    case FieldKind::integer:
    case FieldKind::optional_integer:
      out["type"] = "integer";
      add_range(out, field);
      break;
    case FieldKind::bytes: {
      Json integer_schema = {{"type", "integer"}};
      add_range(integer_schema, field);
      out["anyOf"] = {integer_schema, {{"type", "string"}, {"pattern", "^[0-9.]+ ?([KMGTPkmgtp][Ii]?)?[Bb]?$"}}};
      break;
    }
    case FieldKind::number:
      out["type"] = "number";
      add_range(out, field);
      break;
    case FieldKind::choice: out["enum"] = field.choices; break;
    case FieldKind::text:
      out["type"] = "string";
      // `tree_paths` marks a path in the RAGFS tree, which must be absolute. The pattern also excludes an empty string.
      if (field.tree_paths) out["pattern"] = "^/";
      if (!field.tree_paths && (field.non_empty || field.required)) out["minLength"] = 1;
      break;
    case FieldKind::text_list:
      out["type"] = "array";
      out["items"] = {{"type", "string"}, {"minLength", 1}};
      if (field.tree_paths) out["items"]["pattern"] = "^/";
      break;
    case FieldKind::section:
    case FieldKind::section_list: break;
  }
  return out;
}

template <typename T>
Json value_or_null(const std::optional<T>& value) {
  return value ? Json(*value) : Json(nullptr);
}

Json value_as_json(const Field& field, const void* owner) {
  const void* member = field.member_of(owner);
  switch (field.kind) {
    case FieldKind::boolean: return *static_cast<const bool*>(member);
    case FieldKind::integer: return *static_cast<const int64_t*>(member);
    case FieldKind::optional_boolean: return value_or_null(*static_cast<const std::optional<bool>*>(member));
    case FieldKind::optional_integer: return value_or_null(*static_cast<const std::optional<int64_t>*>(member));
    case FieldKind::bytes: return *static_cast<const uint64_t*>(member);
    case FieldKind::number: return json_number(*static_cast<const double*>(member));
    case FieldKind::text:
    case FieldKind::choice: return *static_cast<const std::string*>(member);
    case FieldKind::text_list: return *static_cast<const std::vector<std::string>*>(member);
    default: return nullptr;
  }
}

Json field_schema(const Field& field, const void* owner) {
  if (field.kind == FieldKind::section) return section_schema(*field.section, field.member_of(owner));
  if (field.kind == FieldKind::section_list) {
    const MountConfig mount;  // also the type of a backup
    return {{"type", "array"}, {"description", field.description}, {"items", section_schema(*field.section, &mount)}};
  }
  Json out = type_schema(field);
  out["description"] = field.unit.empty() ? field.description : field.description + " Unit: " + field.unit + ".";
  const Json value = value_as_json(field, owner);
  const bool unset = value.is_null() || (field.kind == FieldKind::choice && value == "");
  if (!field.required && !unset) out["default"] = value;
  return out;
}

Json section_schema(const Section& section, const void* owner) {
  Json out;
  out["type"] = "object";
  out["description"] = section.description;
  out["additionalProperties"] = false;
  Json required = Json::array();
  for (const Field& field : section.fields) {
    out["properties"][field.name] = field_schema(field, owner);
    if (field.required) required.push_back(field.name);
  }
  if (!required.empty()) out["required"] = required;
  return out;
}

Json section_as_json(const Section& section, const void* owner) {
  Json out = Json::object();
  for (const Field& field : section.fields) {
    if (field.kind == FieldKind::section) {
      out[field.name] = section_as_json(*field.section, field.member_of(owner));
    } else if (field.kind == FieldKind::section_list) {
      out[field.name] = Json::array();
      for (size_t i = 0; i < field.count(owner); ++i) {
        out[field.name].push_back(section_as_json(*field.section, field.element(owner, i)));
      }
    } else if (const Json value = value_as_json(field, owner); !value.is_null()) {
      out[field.name] = value;
    }
  }
  return out;
}

}  // namespace

std::string config_schema_json() {
  const Config defaults;
  Json out;
  out["$schema"] = "https://json-schema.org/draft/2020-12/schema";
  out["title"] = "RAGFS configuration";
  const Json top = section_schema(config_section(), &defaults);
  for (const auto& [key, value] : top.items()) out[key] = value;
  return dump(out, 2) + "\n";
}

// Declared in field_text.h. It is defined here because it shares value_as_json() with the schema's defaults.
std::string config_as_json(const Config& config) { return dump(section_as_json(config_section(), &config), 2) + "\n"; }

}  // namespace ragfs

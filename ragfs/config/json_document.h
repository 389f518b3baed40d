// JsonDocument: OpenViking's ov.conf as JSON, with the line of each key for error messages.
//
// A key is a path of names that are joined by dots, such as "storage.agfs.backend". A number selects an element of a
// list.
// Thread safety: a value type.
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "ragfs/error.h"

namespace ragfs {

class JsonDocument {
 public:
  // As in OpenViking, $NAME and ${NAME} are replaced with environment variables, and the last of equal keys counts.
  // Errors: config if the text is not a JSON object, or exceeds the limits in node.h.
  static Result<JsonDocument> parse(std::string_view text, const std::string& file);

  // Returns null if `key` is absent. The result is valid until the next replace().
  const nlohmann::json& at(std::string_view key) const;
  bool has(std::string_view key) const { return !at(key).is_null(); }
  // Whether `key` is present with the value null.
  bool is_explicit_null(std::string_view key) const { return !has(key) && &at(key) != &absent(); }
  // Creates the enclosing sections if necessary.
  void replace(std::string_view key, nlohmann::json value);

  // Empty unless the document was parsed.
  const std::string& file() const { return file_; }
  // Returns the line of `key`, or else that of the nearest enclosing section.
  int line(std::string key) const;

 private:
  static const nlohmann::json& absent();

  nlohmann::json root_;
  std::string file_;
  std::map<std::string, int> lines_;
};

}  // namespace ragfs

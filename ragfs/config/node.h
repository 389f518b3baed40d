// Node: a parsed YAML document in which every value has its line number, for error messages.
//
// A document is limited to 1 MiB of text, 100,000 values and 64 levels.
// Thread safety: value types and pure functions.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs {

inline constexpr size_t kMaxConfigBytes = 1 << 20;
inline constexpr int kMaxConfigDepth = 64;
inline constexpr std::string_view kNulBytesAdvice = "the file contains NUL bytes, as UTF-16 does; save it as UTF-8";

struct NodeEntry;

struct Node {
  enum class Kind : uint8_t { null, scalar, sequence, map };
  Kind kind = Kind::null;
  std::string text;                // of a scalar
  bool quoted = false;             // a quoted scalar is a string even if it looks like a number
  bool is_literal = false;         // the scalar has the tag !!str (variables.h)
  int line = 0;                    // 1-based
  std::vector<Node> items;         // of a sequence
  std::vector<NodeEntry> entries;  // of a map, in the order of the file; keys are unique

  // Returns the value of `key`, or nullptr if the key is absent or this node is not a map.
  const Node* find(std::string_view key) const;
  // Describes the value for an error message: `"text"`, `12`, `a list`, `a section` or `null`.
  std::string describe() const;
};

struct NodeEntry {
  std::string key;
  int line = 0;
  Node value;
};

// A document that starts with '{' is JSON; any other is YAML. A comment in the style of C also counts as JSON, so that
// the error names it.
bool is_json_document(std::string_view text);

// Errors: config if the text is too large, or if a part of it is zeroed.
Result<void> check_config_text(std::string_view text, std::string_view file);

// Errors: config ("FILE:LINE:COLUMN: ...") for a syntax error, a duplicate key, or a document that exceeds the limits.
Result<Node> parse_document(std::string_view text, std::string_view file);

// Returns the content of `file`. Stops reading once it exceeds kMaxConfigBytes; parse_document() rejects such a text.
// Errors: config if the file cannot be read.
Result<std::string> read_config_text(const std::string& file);

}  // namespace ragfs

// Formats the value of a `key=value` field in a log message.
// Thread-safety: no shared state.
#pragma once

#include <string>
#include <string_view>

namespace ragfs {

// Returns `text`, in double quotes if it could otherwise be read as several fields. Log escapes control characters.
inline std::string log_value(std::string_view text) {
  if (!text.empty() && text.find_first_of(" \"=\\") == std::string_view::npos) return std::string(text);
  std::string quoted = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') quoted += '\\';
    quoted += c;
  }
  return quoted + '"';
}

}  // namespace ragfs

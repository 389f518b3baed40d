// Recognizes secrets in settings that are not meant for them, so that messages do not quote them.
// Thread-safety: pure functions.
#pragma once

#include <string_view>

namespace ragfs {

// True for a URL with a user, and for a URL or connection string with a password parameter. One slash is enough,
// because the text may have been normalized as a path.
inline bool url_has_credentials(std::string_view text) {
  const size_t scheme_end = text.find(":/");
  const bool has_host = scheme_end != text.npos && !text.substr(scheme_end).starts_with(":///");
  return (has_host && text.substr(scheme_end).contains('@')) || text.contains("password=");
}

// The same for the address of a server, which may lack a scheme. Any parameter may be a secret.
inline bool address_has_credentials(std::string_view text) {
  const bool is_socket = text.starts_with('/') || text.starts_with('@') || text.starts_with("unix:///");
  return text.find_first_of(is_socket ? "?" : "@?=") != text.npos;
}

// Returns the name of an environment variable, unless it may be the secret itself, given by mistake.
inline std::string_view shown_variable(std::string_view name) {
  constexpr size_t kMaxWordBytes = 15;
  const bool is_upper_case = name.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_") == name.npos;
  return is_upper_case && (name.contains('_') || name.size() <= kMaxWordBytes) ? name : "***";
}

// Returns NAME if `text` contains `${NAME}` or is `$NAME`, as OpenViking leaves a variable that is not set.
// Otherwise returns "".
inline std::string_view unexpanded_variable(std::string_view text) {
  if (text.starts_with('$') && shown_variable(text.substr(1)) == text.substr(1)) return text.substr(1);
  const size_t start = text.find("${");
  const size_t end = text.find('}', start);
  if (end == text.npos) return "";
  const std::string_view name = text.substr(start + 2, end - start - 2);
  return shown_variable(name) == name ? name : "";
}

}  // namespace ragfs

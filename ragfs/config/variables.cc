#include "ragfs/config/variables.h"

#include <algorithm>
#include <cstdlib>

namespace ragfs {
namespace {

// The digits are last, because a name cannot start with one.
constexpr std::string_view kNameCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_0123456789";
constexpr std::string_view kNameStarts = kNameCharacters.substr(0, kNameCharacters.find('0'));

size_t end_of_name(std::string_view text, size_t begin) {
  return std::min(text.find_first_not_of(kNameCharacters, begin), text.size());
}

bool is_variable_at(std::string_view text, size_t at) {
  return at + 1 < text.size() && text[at] == '$' && (text[at + 1] == '{' || kNameStarts.contains(text[at + 1]));
}

}  // namespace

std::string expand_variables(std::string_view text) {
  std::string out;
  const size_t after_last_brace = text.rfind('}') + 1;
  for (size_t at = 0; at < text.size();) {
    if (text[at] != '$') {
      out += text[at++];
      continue;
    }
    const bool has_braces = text.substr(at).starts_with("${") && at < after_last_brace;
    const size_t begin = at + (has_braces ? 2 : 1);
    const size_t end = has_braces ? text.find('}', begin) : end_of_name(text, begin);
    const size_t next = has_braces ? end + 1 : end;
    const char* const value = std::getenv(std::string(text.substr(begin, end - begin)).c_str());
    out += value != nullptr ? std::string_view(value) : text.substr(at, next - at);
    at = next;
  }
  return out;
}

std::string_view first_variable(std::string_view value) {
  for (size_t at = 0; at < value.size(); ++at) {
    if (!is_variable_at(value, at) || (at > 0 && value[at - 1] == '$')) continue;
    return value.substr(at, end_of_name(value, at + 2) - at);
  }
  return "";
}

std::string_view literal_tag_for(std::string_view text) { return first_variable(text).empty() ? "" : "!!str "; }

}  // namespace ragfs

#include "ragfs/runtime/tree/url.h"

#include <optional>
#include <ranges>
#include <utility>

#include "ragfs/base/encoding.h"

namespace ragfs {
namespace {

constexpr size_t kNoPosition = std::string_view::npos;

// Removes the first `separator` and everything after it from `text`. Returns the part after the separator.
std::string_view cut_at(std::string_view& text, char separator) {
  const size_t position = text.find(separator);
  if (position == kNoPosition) return {};
  const std::string_view rest = text.substr(position + 1);
  text = text.substr(0, position);
  return rest;
}

// Returns the position of the '?' that begins the parameters. Any other '?' may belong to the password.
size_t find_query(std::string_view text) {
  for (size_t mark = text.find('?'); mark != kNoPosition; mark = text.find('?', mark + 1)) {
    const size_t end = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz_", mark + 1);
    if (end != kNoPosition && end > mark + 1 && text[end] == '=') return mark;
  }
  return kNoPosition;
}

bool percent_decode(std::string_view text, std::string& out) {
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '%') {
      out += text[i];
      continue;
    }
    const std::optional<std::string> byte = from_hex(text.substr(i + 1, 2));
    if (!byte || byte->size() != 1 || byte->front() == '\0') return false;
    out += *byte;
    i += 2;
  }
  return true;
}

// Escapes the characters that Url::parse() would interpret.
std::string percent_encode(std::string_view text) {
  std::string out;
  for (const char& c : text) {
    out += std::string_view("%@/?&:").contains(c) ? "%" + to_hex(std::string_view(&c, 1)) : std::string(1, c);
  }
  return out;
}

}  // namespace

std::string_view url_scheme(std::string_view text) {
  const size_t end = text.find_first_not_of("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+-");
  return end != kNoPosition && text.substr(end).starts_with("://") ? text.substr(0, end) : std::string_view();
}

Result<Url> Url::parse(std::string_view text) {
  Url url;
  url.scheme = url_scheme(text);
  if (url.scheme.empty()) return fail(ErrorCode::invalid_argument, "a URL must start with SCHEME://");
  text.remove_prefix(url.scheme.size() + 3);
  bool decoded = true;
  if (const size_t query = find_query(text); query != kNoPosition) {
    for (const auto parameter : std::views::split(text.substr(query + 1), '&')) {
      std::string_view name(parameter.begin(), parameter.end());
      const std::string_view value = cut_at(name, '=');
      const auto [entry, is_new] = url.parameters.try_emplace(std::string(name));
      if (!is_new) return fail(ErrorCode::invalid_argument, "a parameter is repeated");
      decoded = decoded && percent_decode(value, entry->second);
    }
    text = text.substr(0, query);
  }
  if (const size_t at = text.rfind('@'); at != kNoPosition) {
    std::string_view user = text.substr(0, at);
    const std::string_view password = cut_at(user, ':');
    decoded = decoded && percent_decode(user, url.user) && percent_decode(password, url.password);
    text.remove_prefix(at + 1);
  }
  const std::string_view path = cut_at(text, '/');
  std::string_view port;
  if (text.starts_with('[') && (text.ends_with(']') || text.contains("]:"))) {
    text.remove_prefix(1);
    port = cut_at(text, ']');
    if (port.starts_with(':')) port.remove_prefix(1);
  } else {
    port = cut_at(text, ':');
  }
  url.port = port;
  if (!decoded || !percent_decode(text, url.host) || !percent_decode(path, url.path)) {
    return fail(ErrorCode::invalid_argument, "'%' must be followed by two hexadecimal digits; write %25 for a '%'");
  }
  return url;
}

std::string Url::without_password() const {
  std::string text = scheme + "://" + (user.empty() ? "" : percent_encode(user) + "@");
  text += host.contains(':') ? "[" + host + "]" : percent_encode(host);
  text += (port.empty() ? "" : ":" + port) + "/" + percent_encode(path);
  char separator = '?';
  for (const auto& [name, value] : parameters) {
    if (name != "password") text += std::exchange(separator, '&') + name + "=" + percent_encode(value);
  }
  return text;
}

std::string hide_passwords(std::string_view text) {
  constexpr std::string_view kParameter = "password=";
  const size_t scheme_end = text.find(":/");
  const size_t start = scheme_end == kNoPosition ? kNoPosition : text.find_first_not_of('/', scheme_end + 1);
  if (start == kNoPosition) return std::string(text);
  const size_t parameter = text.find(kParameter, start);
  const size_t at = text.rfind('@');
  const bool has_user = at != kNoPosition && at > start;
  // Such an '@' ends the user's password, or belongs to the parameter.
  if (has_user && parameter < at) return std::string(text.substr(0, start)) + "***";
  std::string hidden(text);
  if (parameter != kNoPosition) hidden.replace(parameter + kParameter.size(), kNoPosition, "***");
  if (has_user) hidden.replace(start, at - start, "***");
  return hidden;
}

}  // namespace ragfs

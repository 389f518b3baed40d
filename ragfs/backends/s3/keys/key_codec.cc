#include "ragfs/backends/s3/keys/key_codec.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <ranges>

#include "ragfs/base/encoding.h"
#include "ragfs/base/hash.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::s3 {
namespace {

bool is_escape(std::string_view text, size_t at) {
  return text[at] == '!' && at + 2 < text.size() && from_hex(text.substr(at + 1, 2)).has_value();
}

// Replaces each `mark` that is followed by two hex digits with that byte.
std::string unescaped(std::string_view text, char mark) {
  std::string out;
  out.reserve(text.size());
  for (size_t at = 0; at < text.size(); ++at) {
    const auto byte = text[at] == mark && at + 2 < text.size() ? from_hex(text.substr(at + 1, 2)) : std::nullopt;
    out += byte ? byte->front() : text[at];
    if (byte) at += 2;
  }
  return out;
}

// Whether a store or proxy could find the component ".." in `key`, if it decodes a URL twice or reads a backslash as a
// slash.
bool may_reach_parent(std::string_view key) {
  if (key.find_first_of("%\\") == std::string_view::npos) return false;
  std::string path = "/" + unescaped(key, '%') + "/";
  std::ranges::replace(path, '\\', '/');
  return path.contains("/../");
}

}  // namespace

bool is_own_object(std::string_view name) {
  if (name == kEpochRecordName || name == kTakeoverName || name == kPlaceholderName) return true;
  if (!name.starts_with(kReservedPrefix)) return false;
  name.remove_prefix(kReservedPrefix.size());
  const auto fits = [](char c, char wanted) {
    return wanted == '#' ? std::string_view("0123456789abcdef").contains(c) : c == wanted;
  };
  constexpr std::string_view kMove = "move-################";
  constexpr std::string_view kProbe = "probe-########-####-####-####-############";  // a suffix may follow
  return std::ranges::equal(name, kMove, fits) || std::ranges::equal(name.substr(0, kProbe.size()), kProbe, fits);
}

std::string unreadable_name(std::string_view key) {
  constexpr size_t kMaxShownBytes = 64;
  std::string_view shown = key.substr(key.rfind('/') + 1);
  shown.remove_prefix(shown.size() - std::min(shown.size(), kMaxShownBytes));
  std::string name = fmt::format("{}{:08x}-{}", kUnreadablePrefix, static_cast<uint32_t>(hash64(key)),
                                 KeyCodec("", "\\").encode(shown));
  std::erase(name, '\0');
  return name;
}

KeyCodec::KeyCodec(std::string_view prefix, std::string_view encoded_chars) : encodes_(!encoded_chars.empty()) {
  if (!prefix.empty()) base_ = std::string(prefix.substr(0, prefix.find_last_not_of('/') + 1)) + "/";
  for (const char c : encoded_chars) encoded_[static_cast<unsigned char>(c)] = true;
  // XML 1.0 allows only tab, line feed and carriage return below 0x20, and parsers turn the last into a line feed.
  for (unsigned byte = 1; byte < 0x20; ++byte) encoded_[byte] = byte != '\t' && byte != '\n';
}

std::string KeyCodec::encode(std::string_view text) const {
  if (!encodes_) return std::string(text);
  std::string out;
  out.reserve(text.size() + 8);
  while (!text.empty()) {
    const bool escape = is_escape(text, 0);
    std::string_view rest = text;
    const bool valid = take_code_point(rest) <= kMaxCodePoint;
    const std::string_view character = text.substr(0, text.size() - rest.size());
    const auto byte = static_cast<unsigned char>(character[0]);
    if (!valid || escape || (character.size() == 1 && encoded_[byte])) {
      out += fmt::format("!{:02X}", byte);
    } else {
      out += character;
    }
    text = rest;
  }
  return out;
}

Result<std::string> KeyCodec::file_key(PathView path) const {
  std::string key = base_ + encode(path.text().substr(1));
  if (key.size() > kMaxKeyBytes) {
    return fail(ErrorCode::invalid_path, fmt::format("{}... is too long for S3: the key has {} bytes, the limit is {}",
                                                     path.text().substr(0, 64), key.size(), kMaxKeyBytes));
  }
  for (size_t at = path.text().find(kReservedPrefix); at != std::string_view::npos;
       at = path.text().find(kReservedPrefix, at + 1)) {
    if (path.text()[at - 1] != '/') continue;
    return fail(ErrorCode::invalid_path,
                fmt::format("{}: s3fs reserves names that start with {}", path.text(), kReservedPrefix));
  }
  if (path.text().contains(fmt::format("/{}", kUnreadablePrefix))) {
    return fail_client_safe(ErrorCode::permission_denied,
                            fmt::format("{} stands for an S3 key that is not a valid path, or whose path belongs to "
                                        "another key; rename it with an S3 client",
                                        path.name()),
                            EPERM);
  }
  if (may_reach_parent(std::string_view(key).substr(base_.size()))) {
    return fail(ErrorCode::invalid_path, fmt::format("{}: an S3 store could read a part of this name as '..'; add "
                                                     "'\\' and '%' to normalize_encoding_chars",
                                                     path.text()));
  }
  return key;
}

Result<std::string> KeyCodec::plain_key(PathView path, size_t plain_names) const {
  if (Result<std::string> escaped = file_key(path); !escaped) return escaped;
  const auto is_configured = [&](unsigned char c) { return encoded_[c] && c >= 0x20; };
  std::string key = base_;
  for (size_t depth = 1; depth <= path.depth(); ++depth) {
    const std::string_view text = PathView::from_normal(path.text().substr(0, path.prefix_bytes(depth))).name();
    const std::string escaped = encode(text);
    // Each escape adds two bytes.
    const auto configured = static_cast<size_t>(std::ranges::count_if(text, is_configured));
    const bool has_other_escapes = escaped.size() != text.size() + (2 * configured);
    if (depth > 1) key += '/';
    key += depth <= plain_names && !has_other_escapes && has_literal_spelling(text) ? text : escaped;
  }
  return key;
}

std::string KeyCodec::escaped_spelling(std::string_view key) const {
  std::string escaped;
  for (const auto part : std::views::split(key, '/')) {
    const std::string_view component(part.begin(), part.end());
    const std::optional<std::string> decoded = name(component);
    escaped += decoded ? encode(*decoded) : component;
    escaped += '/';
  }
  if (!escaped.empty()) escaped.pop_back();
  return escaped;
}

Result<std::string> KeyCodec::directory_key(PathView path) const {
  if (path.is_root()) return base_;
  Result<std::string> key = file_key(path);
  if (key) key->push_back('/');
  return key;
}

std::optional<std::string> KeyCodec::name(std::string_view component) const {
  if (component.starts_with(kReservedPrefix) || component.starts_with(kUnreadablePrefix)) return std::nullopt;
  if (may_reach_parent(component)) return std::nullopt;
  std::string name = encodes_ ? unescaped(component, '!') : std::string(component);
  if (Path::join(PathView(), name) && encode(name) == component) return name;
  // Each lookup of a missing name tries its literal spelling, so that must be harmless at every store.
  const auto is_unsafe = [&](unsigned char c) { return encoded_[c] && (c == '\\' || (c < 0x20 && c != '\r')); };
  if (!Path::join(PathView(), component) || !is_valid_utf8(component) || std::ranges::any_of(component, is_unsafe)) {
    return std::nullopt;
  }
  return std::string(component);
}

}  // namespace ragfs::s3

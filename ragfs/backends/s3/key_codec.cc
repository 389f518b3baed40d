#include "ragfs/backends/s3/key_codec.h"

#include <fmt/format.h>

#include "ragfs/base/encoding.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::s3 {
namespace {

bool is_escape(std::string_view text, size_t at) {
  return text[at] == '!' && at + 2 < text.size() && from_hex(text.substr(at + 1, 2)).has_value();
}

std::string_view without_slashes(std::string_view text) {
  while (text.starts_with('/')) text.remove_prefix(1);
  while (text.ends_with('/')) text.remove_suffix(1);
  return text;
}

}  // namespace

KeyCodec::KeyCodec(std::string_view prefix, std::string_view encoded_chars) : encodes_(!encoded_chars.empty()) {
  if (const std::string_view trimmed = without_slashes(prefix); !trimmed.empty()) base_ = std::string(trimmed) + "/";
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
  return key;
}

Result<std::string> KeyCodec::directory_key(PathView path) const {
  if (path.is_root()) return base_;
  Result<std::string> key = file_key(path);
  if (key) key->push_back('/');
  return key;
}

std::optional<std::string> KeyCodec::name(std::string_view component) const {
  if (component.starts_with(kReservedPrefix)) return std::nullopt;
  std::string name;
  if (encodes_) {
    name.reserve(component.size());
    for (size_t at = 0; at < component.size(); ++at) {
      if (is_escape(component, at)) {
        name += *from_hex(component.substr(at + 1, 2));
        at += 2;
      } else {
        name += component[at];
      }
    }
  } else {
    name = component;
  }
  // The key is reachable only if encoding the name gives the same component again.
  if (!Path::join(PathView(), name) || encode(name) != component) return std::nullopt;
  return name;
}

}  // namespace ragfs::s3

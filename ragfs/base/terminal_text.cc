#include "ragfs/base/terminal_text.h"

#include <fmt/format.h>
#include <unicode/utf8.h>

#include <algorithm>
#include <cstdint>

namespace ragfs {
namespace {

struct Character {
  UChar32 code = 0;  // negative if `bytes` are not valid UTF-8
  std::string_view bytes;
};

Character take_character(std::string_view& text) {
  const auto* const bytes = reinterpret_cast<const uint8_t*>(text.data());
  const auto available = static_cast<int32_t>(std::min<size_t>(text.size(), U8_MAX_LENGTH));
  int32_t length = 0;
  Character character;
  U8_NEXT(bytes, length, available, character.code);  // NOLINT(bugprone-*): the findings are in ICU's macro
  character.bytes = text.substr(0, static_cast<size_t>(length));
  text.remove_prefix(character.bytes.size());
  return character;
}

// Invalid bytes, control characters, zero-width characters, line separators, bidirectional formatting and the byte
// order mark.
bool is_unsafe_on_terminal(UChar32 code) {
  return code < 0x20 || (code >= 0x7F && code < 0xA0) || (code >= 0x200B && code <= 0x200F) ||
         (code >= 0x2028 && code <= 0x202E) || (code >= 0x2066 && code <= 0x2069) || code == 0xFEFF;
}

std::string escape_bytes(std::string_view text, std::string_view backslash) {
  std::string out;
  out.reserve(text.size());
  while (!text.empty()) {
    const Character character = take_character(text);
    if (is_unsafe_on_terminal(character.code)) {
      for (const char byte : character.bytes) out += fmt::format("\\x{:02x}", static_cast<unsigned char>(byte));
    } else {
      out += character.code == '\\' ? backslash : character.bytes;
    }
  }
  return out;
}

}  // namespace

std::string escape_controls(std::string_view text) { return escape_bytes(text, "\\"); }

std::string escape_for_terminal(std::string_view name) {
  std::string escaped = escape_controls(name);
  if (escaped.size() == name.size()) return escaped;
  return escape_bytes(name, "\\\\");
}

std::string escape_controls_in_json(std::string_view json) {
  std::string out;
  out.reserve(json.size());
  while (!json.empty()) {
    const Character character = take_character(json);
    if (character.code >= 0x7F && is_unsafe_on_terminal(character.code)) {
      out += fmt::format("\\u{:04x}", character.code);
    } else {
      out += character.bytes;
    }
  }
  return out;
}

}  // namespace ragfs

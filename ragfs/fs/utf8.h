// UTF-8 and UTF-16 decoding that tolerates invalid input, for glob, grep and sorting names.
//
// Paths themselves are byte strings and are never converted.
// Thread safety: the functions are pure; a Utf16Decoder belongs to one thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace ragfs {

inline constexpr char32_t kMaxCodePoint = 0x10FFFF;

// Removes and returns the first code point of `text`, which must not be empty. An invalid byte is consumed alone and
// returned as kMaxCodePoint + 1 + byte, so that different names decode differently.
char32_t take_code_point(std::string_view& text);

void append_utf8(std::string& out, char32_t code);

// The length of the longest prefix that is ASCII.
size_t ascii_prefix_bytes(std::string_view text);

// Removes and returns the first 64 KiB of `text`, and the rest of the character that they end in.
std::string_view take_utf8_piece(std::string_view& text);

bool is_valid_utf8(std::string_view text);

// Replaces each maximal invalid subsequence with U+FFFD, as the Unicode standard recommends and Rust does.
std::string lossy_utf8(std::string_view text);

// Converts UTF-16 to UTF-8, in chunks of any length. Invalid input becomes U+FFFD.
class Utf16Decoder {
 public:
  explicit Utf16Decoder(bool big_endian) : big_endian_(big_endian) {}
  // Appends the characters that `bytes` completes to `out`.
  void feed(std::string_view bytes, std::string& out);
  // Appends U+FFFD if the input ended within a code unit or a surrogate pair.
  void finish(std::string& out);

 private:
  void decode_unit(char16_t value, std::string& out);

  bool big_endian_;
  bool has_pending_byte_ = false;
  unsigned char pending_byte_ = 0;
  char16_t high_surrogate_ = 0;
};

}  // namespace ragfs

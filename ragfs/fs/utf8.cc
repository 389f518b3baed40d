#include "ragfs/fs/utf8.h"

#include <endian.h>
#include <unicode/utf8.h>

#include <bit>
#include <cstddef>
#include <cstring>

namespace ragfs {
namespace {

constexpr char32_t kReplacement = 0xFFFD;

struct Sequence {
  char32_t code = 0;
  size_t length = 0;  // bytes in the sequence or, if it is invalid, in its longest valid prefix (at least 1)
  bool valid = false;
};

// Decodes the first sequence of `text`, following table 3-7 of the Unicode standard.
Sequence read_sequence(std::string_view text) {
  const auto lead = static_cast<unsigned char>(text[0]);
  if (lead < 0x80) return {lead, 1, true};
  size_t length = 0;
  // The valid range of the next byte. For the second byte it can be narrower, which excludes overlong encodings (after
  // E0 and F0), surrogates (after ED) and values above kMaxCodePoint (after F4).
  unsigned char low = 0x80;
  unsigned char high = 0xBF;
  if (lead >= 0xC2 && lead <= 0xDF) {
    length = 2;
  } else if (lead >= 0xE0 && lead <= 0xEF) {
    length = 3;
    if (lead == 0xE0) low = 0xA0;
    if (lead == 0xED) high = 0x9F;
  } else if (lead >= 0xF0 && lead <= 0xF4) {
    length = 4;
    if (lead == 0xF0) low = 0x90;
    if (lead == 0xF4) high = 0x8F;
  } else {
    return {0, 1, false};
  }
  char32_t code = lead & (0xFFU >> (length + 1));
  for (size_t i = 1; i < length; ++i) {
    if (i >= text.size()) return {0, i, false};
    const auto next = static_cast<unsigned char>(text[i]);
    if (next < low || next > high) return {0, i, false};
    low = 0x80;
    high = 0xBF;
    code = (code << 6) | (next & 0x3FU);
  }
  return {code, length, true};
}

}  // namespace

char32_t take_code_point(std::string_view& text) {
  const Sequence sequence = read_sequence(text);
  const auto first = static_cast<unsigned char>(text[0]);
  text.remove_prefix(sequence.valid ? sequence.length : 1);
  return sequence.valid ? sequence.code : kMaxCodePoint + 1 + first;
}

void append_utf8(std::string& out, char32_t code) {
  const auto append_continuation = [&](int shift) { out += static_cast<char>(0x80 | ((code >> shift) & 0x3F)); };
  if (code < 0x80) {
    out += static_cast<char>(code);
  } else if (code < 0x800) {
    out += static_cast<char>(0xC0 | (code >> 6));
    append_continuation(0);
  } else if (code < 0x10000) {
    out += static_cast<char>(0xE0 | (code >> 12));
    append_continuation(6);
    append_continuation(0);
  } else {
    out += static_cast<char>(0xF0 | (code >> 18));
    append_continuation(12);
    append_continuation(6);
    append_continuation(0);
  }
}

size_t ascii_prefix_bytes(std::string_view text) {
  size_t offset = 0;
  for (uint64_t word = 0; offset + sizeof word <= text.size(); offset += sizeof word) {
    std::memcpy(&word, text.data() + offset, sizeof word);
    word = le64toh(word) & 0x8080'8080'8080'8080;
    if (word != 0) return offset + static_cast<size_t>(std::countr_zero(word)) / 8;
  }
  while (offset < text.size() && U8_IS_SINGLE(text[offset])) ++offset;
  return offset;
}

bool is_valid_utf8(std::string_view text) {
  const auto* const bytes = reinterpret_cast<const uint8_t*>(text.data());
  const size_t size = text.size();
  UChar32 code = 0;
  for (size_t offset = 0; offset < size && code >= 0;) {
    offset += ascii_prefix_bytes(text.substr(offset));
    // NOLINTNEXTLINE(bugprone-inc-dec-in-conditions): inside ICU's macro
    while (offset < size && !U8_IS_SINGLE(bytes[offset]) && code >= 0) U8_NEXT(bytes, offset, size, code);
  }
  return code >= 0;
}

std::string_view take_utf8_piece(std::string_view& text) {
  constexpr size_t kPieceBytes = 64 << 10;
  constexpr size_t kMaxTrailBytes = 3;
  size_t end = kPieceBytes;
  while (end < text.size() && end < kPieceBytes + kMaxTrailBytes && (text[end] & 0xC0) == 0x80) ++end;
  const std::string_view piece = text.substr(0, end);
  text.remove_prefix(piece.size());
  return piece;
}

std::string lossy_utf8(std::string_view text) {
  std::string out;
  out.reserve(text.size() + 8);
  while (!text.empty()) {
    const Sequence sequence = read_sequence(text);
    if (sequence.valid) {
      out += text.substr(0, sequence.length);
    } else {
      append_utf8(out, kReplacement);
    }
    text.remove_prefix(sequence.length);
  }
  return out;
}

void Utf16Decoder::feed(std::string_view bytes, std::string& out) {
  for (const char c : bytes) {
    const auto byte = static_cast<unsigned char>(c);
    if (!has_pending_byte_) {
      pending_byte_ = byte;
      has_pending_byte_ = true;
      continue;
    }
    has_pending_byte_ = false;
    decode_unit(static_cast<char16_t>(big_endian_ ? pending_byte_ << 8 | byte : byte << 8 | pending_byte_), out);
  }
}

void Utf16Decoder::decode_unit(char16_t value, std::string& out) {
  const bool is_low = value >= 0xDC00 && value <= 0xDFFF;
  if (high_surrogate_ != 0) {
    const char32_t high = high_surrogate_;
    high_surrogate_ = 0;
    if (is_low) {
      append_utf8(out, 0x10000 + ((high - 0xD800) << 10) + (value - 0xDC00U));
      return;
    }
    append_utf8(out, kReplacement);
  }
  if (value >= 0xD800 && value <= 0xDBFF) {
    high_surrogate_ = value;
  } else {
    append_utf8(out, is_low ? kReplacement : value);
  }
}

void Utf16Decoder::finish(std::string& out) {
  if (has_pending_byte_ || high_surrogate_ != 0) append_utf8(out, kReplacement);
  has_pending_byte_ = false;
  high_surrogate_ = 0;
}

}  // namespace ragfs

#include "ragfs/base/encoding.h"

#include <charconv>
#include <cstdint>

namespace ragfs {

std::string to_hex(std::span<const unsigned char> bytes) {
  static constexpr char kDigits[] = "0123456789abcdef";
  std::string out;
  out.reserve(bytes.size() * 2);
  for (const unsigned char byte : bytes) {
    out += kDigits[byte >> 4];
    out += kDigits[byte & 15];
  }
  return out;
}

std::string to_hex(std::string_view bytes) {
  return to_hex(std::span(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size()));
}

std::optional<std::string> from_hex(std::string_view digits) {
  if (digits.size() % 2 != 0) return std::nullopt;
  std::string out;
  out.reserve(digits.size() / 2);
  for (size_t pos = 0; pos < digits.size(); pos += 2) {
    const char* const pair = digits.data() + pos;
    unsigned char byte = 0;
    if (std::from_chars(pair, pair + 2, byte, 16).ptr != pair + 2) return std::nullopt;
    out += static_cast<char>(byte);
  }
  return out;
}

std::string to_base64(std::string_view bytes) {
  static constexpr char kDigits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
  std::string out;
  out.reserve((bytes.size() + 2) / 3 * 4);
  for (size_t pos = 0; pos < bytes.size(); pos += 3) {
    const size_t remaining = bytes.size() - pos;
    uint32_t group = static_cast<unsigned char>(bytes[pos]) << 16;
    if (remaining > 1) group |= static_cast<unsigned char>(bytes[pos + 1]) << 8;
    if (remaining > 2) group |= static_cast<unsigned char>(bytes[pos + 2]);
    out += kDigits[group >> 18];
    out += kDigits[(group >> 12) & 63];
    out += remaining > 1 ? kDigits[(group >> 6) & 63] : '=';
    out += remaining > 2 ? kDigits[group & 63] : '=';
  }
  return out;
}

}  // namespace ragfs

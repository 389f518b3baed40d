// Hexadecimal and base64 encoding of byte strings (RFC 4648).
//
// Thread-safety: pure functions.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>

namespace ragfs {

// Returns two lower-case digits for each byte.
std::string to_hex(std::string_view bytes);
std::string to_hex(std::span<const unsigned char> bytes);

// Accepts both cases. Returns nullopt for an odd length or for any character that is not a hexadecimal digit.
std::optional<std::string> from_hex(std::string_view digits);

// Uses the standard alphabet, with padding and without line breaks.
std::string to_base64(std::string_view bytes);

}  // namespace ragfs

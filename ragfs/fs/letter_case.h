// Unicode case mapping for file names, independent of the process's locale.
//
// Thread safety: pure functions.
#pragma once

#include <string_view>

namespace ragfs {

constexpr unsigned char ascii_lower(unsigned char c) { return c >= 'A' && c <= 'Z' ? c + ('a' - 'A') : c; }

// `code` is a result of take_code_point().
char32_t unicode_lower(char32_t code);

bool differ_only_in_case(std::string_view a, std::string_view b);

}  // namespace ragfs

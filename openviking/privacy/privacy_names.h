// Character classes and name helpers for the rules in privacy_extractor.cc.
// Thread-safety: pure functions.
#pragma once

#include <Python.h>

#include <algorithm>
#include <string>
#include <string_view>

namespace ragfs::openviking {

inline bool is_space(char32_t c) { return Py_UNICODE_ISSPACE(c) != 0; }
inline bool is_word(char32_t c) { return c == '_' || Py_UNICODE_ISALNUM(c) != 0; }
inline bool is_blank(char32_t c) { return c == ' ' || c == '\t'; }
inline bool is_ascii_letter(char32_t c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }
inline bool is_digit(char32_t c) { return c >= '0' && c <= '9'; }

inline std::u32string lower(std::u32string_view text) {
  std::u32string out(text);
  std::ranges::transform(out, out.begin(), [](char32_t c) { return Py_UNICODE_TOLOWER(c); });
  return out;
}

// Converts "dbPassword", "DB-Password" and "db password" to "db_password".
std::u32string to_snake_case(std::u32string_view name);
// Whether `name` is that of an authorization header, whose value starts with a scheme.
bool is_authorization(std::u32string_view name);

}  // namespace ragfs::openviking

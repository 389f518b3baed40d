// Character classes and name helpers for the rules that find credentials in a text (privacy_extractor.h).
// Thread-safety: pure functions.
#pragma once

#include <Python.h>

#include <algorithm>
#include <string>
#include <string_view>

namespace ragfs::openviking {

// is_space() and is_word() equal \s and \w of Python's regular expressions.
inline bool is_space(char32_t c) { return Py_UNICODE_ISSPACE(c) != 0; }
inline bool is_word(char32_t c) { return c == '_' || (c < 0x80 ? Py_ISALNUM(c) != 0 : Py_UNICODE_ISALNUM(c) != 0); }
inline bool is_blank(char32_t c) { return c == ' ' || c == '\t'; }
inline bool is_ascii_letter(char32_t c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }
inline bool is_digit(char32_t c) { return c >= '0' && c <= '9'; }

// Unicode's White_Space, which lacks the four separator controls (U+001C to U+001F) that is_space() includes.
inline bool is_white_space(char32_t c) { return is_space(c) && (c < 0x1c || c > 0x1f); }
inline bool is_one_of(char32_t c, std::u32string_view set) { return set.find(c) != set.npos; }

// Returns the offset of the first character from `i` on that does not satisfy `predicate`.
template <typename Predicate>
size_t skip(std::u32string_view text, size_t i, const Predicate& predicate) {
  while (i < text.size() && predicate(text[i])) ++i;
  return i;
}

// Returns the offset after the last character before `i` that does not satisfy `predicate`, but at least `from`.
template <typename Predicate>
size_t skip_back(std::u32string_view text, size_t i, size_t from, const Predicate& predicate) {
  while (i > from && predicate(text[i - 1])) --i;
  return i;
}

// Converts each character to lower case by Unicode's rules. The result can be longer than `text`.
std::u32string lower(std::u32string_view text);

// Converts "API-Key" and "api_key" to "apikey".
std::u32string without_separators(std::u32string_view name);
// Converts "dbPassword", "DB-Password" and "db password" to "db_password".
std::u32string to_snake_case(std::u32string_view name);
// Whether `name` is that of an authorization header, whose value starts with a scheme.
bool is_authorization(std::u32string_view name);

}  // namespace ragfs::openviking

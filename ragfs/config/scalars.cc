#include "ragfs/config/scalars.h"

#include <array>
#include <cctype>
#include <charconv>
#include <cmath>

namespace ragfs {
namespace {

constexpr double kTwoToThe63 = 0x1p63;
// The characters that Python's str.strip() removes.
constexpr std::array kPythonSpaces = {" ",      "\t",     "\n",     "\v",     "\f",     "\r",     "\x1c",   "\x1d",
                                      "\x1e",   "\x1f",   "\u0085", "\u00a0", "\u1680", "\u2000", "\u2001", "\u2002",
                                      "\u2003", "\u2004", "\u2005", "\u2006", "\u2007", "\u2008", "\u2009", "\u200a",
                                      "\u2028", "\u2029", "\u202f", "\u205f", "\u3000"};

template <typename Number>
std::optional<Number> parse_digits(std::string_view text) {
  std::string digits = without_outer_spaces(text);
  if (digits.starts_with('_') || digits.ends_with('_') || digits.starts_with("+-")) return std::nullopt;
  if (digits.starts_with('+')) digits.erase(0, 1);
  std::erase(digits, '_');
  Number value = 0;
  const char* const last = digits.data() + digits.size();
  const auto [end, error] = std::from_chars(digits.data(), last, value);
  return error == std::errc() && end == last ? std::optional(value) : std::nullopt;
}

}  // namespace

std::string without_outer_spaces(std::string_view text) {
  for (size_t size = std::string_view::npos; size != text.size();) {
    size = text.size();
    for (const std::string_view space : kPythonSpaces) {
      while (text.starts_with(space)) text.remove_prefix(space.size());
      while (text.ends_with(space)) text.remove_suffix(space.size());
    }
  }
  return std::string(text);
}

std::string in_lower_case(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return lower;
}

std::optional<bool> parse_ov_boolean(std::string_view text) {
  const std::string word = in_lower_case(text);
  for (const char* yes : {"true", "1", "1.0", "yes", "on", "t", "y"}) {
    if (word == yes) return true;
  }
  for (const char* no : {"false", "0", "0.0", "no", "off", "f", "n"}) {
    if (word == no) return false;
  }
  return std::nullopt;
}

std::optional<double> parse_real(std::string_view text) {
  const std::optional<double> value = parse_digits<double>(text);
  return value && std::isfinite(*value) ? value : std::nullopt;
}

std::optional<int64_t> parse_whole(std::string_view text) {
  if (const auto exact = parse_digits<int64_t>(text)) return exact;
  if (text.ends_with(".000")) return std::nullopt;  // in many countries, 60.000 means sixty thousand
  const std::optional<double> value = parse_real(text);
  if (!value || *value != std::floor(*value) || std::abs(*value) >= kTwoToThe63) return std::nullopt;
  return static_cast<int64_t>(*value);
}

std::optional<uint64_t> parse_byte_size(std::string_view text) {
  constexpr std::string_view kPrefixes = "kmgtp";
  const size_t number_end = text.find_last_of("0123456789") + 1;
  const std::string_view number = text.substr(0, number_end);
  std::string unit = in_lower_case(without_outer_spaces(text.substr(number_end)));
  if (unit.ends_with('b')) unit.pop_back();
  if (unit.empty()) {
    const std::optional<int64_t> bytes = parse_whole(number);
    return bytes && *bytes >= 0 ? std::optional(static_cast<uint64_t>(*bytes)) : std::nullopt;
  }
  const size_t prefix = kPrefixes.find(unit.front());
  const std::optional<double> count = parse_real(number);
  if (!count || prefix == std::string_view::npos || (unit.size() > 1 && unit.substr(1) != "i")) return std::nullopt;
  const double bytes = std::ldexp(*count, 10 * static_cast<int>(prefix + 1));
  return bytes >= 0 && bytes < kTwoToThe63 ? std::optional(static_cast<uint64_t>(bytes)) : std::nullopt;
}

}  // namespace ragfs

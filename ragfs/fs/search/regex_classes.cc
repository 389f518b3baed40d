#include "ragfs/fs/search/regex_classes.h"

#include <unicode/uchar.h>

#include <algorithm>
#include <span>
#include <string>
#include <utility>

#include "ragfs/base/fork_guard.h"

namespace ragfs {
namespace {

// Upstream has Unicode 16, and the oldest supported ICU has Unicode 14. These characters were added in between.
using CodeRange = std::pair<UChar32, UChar32>;
constexpr CodeRange kNewWordCharacters[] = {
    {0x897, 0x897},     {0xCF3, 0xCF3},     {0xECE, 0xECE},     {0x1C89, 0x1C8A},   {0xA7CB, 0xA7CD},
    {0xA7DA, 0xA7DC},   {0x105C0, 0x105F3}, {0x10D40, 0x10D65}, {0x10D69, 0x10D6D}, {0x10D6F, 0x10D85},
    {0x10EC2, 0x10EC4}, {0x10EFC, 0x10EFF}, {0x1123F, 0x11241}, {0x11380, 0x11389}, {0x1138B, 0x1138B},
    {0x1138E, 0x1138E}, {0x11390, 0x113B5}, {0x113B7, 0x113C0}, {0x113C2, 0x113C2}, {0x113C5, 0x113C5},
    {0x113C7, 0x113CA}, {0x113CC, 0x113D3}, {0x113E1, 0x113E2}, {0x116D0, 0x116E3}, {0x11BC0, 0x11BE0},
    {0x11BF0, 0x11BF9}, {0x11F00, 0x11F10}, {0x11F12, 0x11F3A}, {0x11F3E, 0x11F42}, {0x11F50, 0x11F5A},
    {0x1342F, 0x1342F}, {0x13440, 0x13455}, {0x13460, 0x143FA}, {0x16100, 0x16139}, {0x16D40, 0x16D6C},
    {0x16D70, 0x16D79}, {0x18CFF, 0x18CFF}, {0x1B132, 0x1B132}, {0x1B155, 0x1B155}, {0x1CCF0, 0x1CCF9},
    {0x1DF25, 0x1DF2A}, {0x1E030, 0x1E06D}, {0x1E08F, 0x1E08F}, {0x1E4D0, 0x1E4F9}, {0x1E5D0, 0x1E5FA},
    {0x2B739, 0x2B739}, {0x2EBF0, 0x2EE5D}, {0x31350, 0x323AF}};
constexpr CodeRange kNewDigits[] = {{0x10D40, 0x10D49}, {0x116D0, 0x116E3}, {0x11BF0, 0x11BF9},
                                    {0x11F50, 0x11F59}, {0x16130, 0x16139}, {0x16D70, 0x16D79},
                                    {0x1CCF0, 0x1CCF9}, {0x1E4F0, 0x1E4F9}, {0x1E5F1, 0x1E5FA}};
constexpr CodeRange kNewIdeographs[] = {{0x2B739, 0x2B739}, {0x2EBF0, 0x2EE5D}, {0x31350, 0x323AF}};
constexpr UChar32 kOldIdeograph = 0x2EBE0;  // has the same properties as kNewIdeographs, except for its age

icu::UnicodeSet set_of_ranges(std::span<const CodeRange> ranges) {
  icu::UnicodeSet set;
  for (const auto& [first, last] : ranges) set.add(first, last);
  return set;
}

// Names ignore case, separators and the prefix "is" (UAX #44, rule LM3).
std::string loose_property_name(std::string_view name) {
  std::string loose;
  for (const char c : name) {
    if (c != ' ' && c != '_' && c != '-') loose += c >= 'A' && c <= 'Z' ? static_cast<char>(c | 0x20) : c;
  }
  return loose.starts_with("is") ? loose.substr(2) : loose;
}

std::optional<icu::UnicodeSet> property_set(const std::string& name, const std::string& value = "") {
  const DeferFork defer_fork;  // ICU builds its tables on first use, under a global mutex
  icu::UnicodeSet set;
  UErrorCode status = U_ZERO_ERROR;
  set.applyPropertyAlias(icu::UnicodeString::fromUTF8(name), icu::UnicodeString::fromUTF8(value), status);
  if (U_FAILURE(status) || set.hasStrings()) return std::nullopt;
  if (name == "age") return set;
  const icu::UnicodeSet ideographs = set_of_ranges(kNewIdeographs);
  return set.contains(kOldIdeograph) ? set.addAll(ideographs) : set.removeAll(ideographs);
}

// `version` is written as "6.0" or "v60". ICU accepts any text as a version, so this function checks it.
std::optional<icu::UnicodeSet> age_set(std::string version) {
  if (version.starts_with('v') && version.size() > 2) version = version.insert(version.size() - 1, ".").substr(1);
  UVersionInfo wanted;
  UVersionInfo known;
  char canonical[U_MAX_VERSION_STRING_LENGTH];
  u_versionFromString(wanted, version.c_str());
  u_versionToString(wanted, canonical);
  u_getUnicodeVersion(known);
  if (version != canonical || std::ranges::lexicographical_compare(known, wanted)) return std::nullopt;
  return property_set("age", version);
}

}  // namespace

std::optional<icu::UnicodeSet> ascii_class(std::string_view name) {
  // Each pair of characters is a range.
  static constexpr std::pair<std::string_view, std::string_view> kClasses[] = {{"alnum", "09AZaz"},
                                                                               {"alpha", "AZaz"},
                                                                               {"ascii", {"\0\x7F", 2}},
                                                                               {"blank", "\t\t  "},
                                                                               {"cntrl", {"\0\x1F\x7F\x7F", 4}},
                                                                               {"digit", "09"},
                                                                               {"graph", "!~"},
                                                                               {"lower", "az"},
                                                                               {"print", " ~"},
                                                                               {"punct", "!/:@[`{~"},
                                                                               {"space", "\t\r  "},
                                                                               {"upper", "AZ"},
                                                                               {"word", "09AZ__az"},
                                                                               {"xdigit", "09AFaf"}};
  for (const auto& [known, ranges] : kClasses) {
    if (known != name) continue;
    icu::UnicodeSet set;
    for (size_t i = 0; i < ranges.size(); i += 2) set.add(ranges[i], ranges[i + 1]);
    return set;
  }
  return std::nullopt;
}

// The Unicode definitions are those of UTS #18, annex C. These properties are compiled into every ICU.
icu::UnicodeSet perl_class(char letter, bool unicode) {
  if (!unicode) return ascii_class(letter == 'd' ? "digit" : letter == 's' ? "space" : "word").value();
  if (letter == 'd') return set_of_ranges(kNewDigits).addAll(property_set("Nd").value());
  if (letter == 's') return property_set("White_Space").value();
  icu::UnicodeSet word = set_of_ranges(kNewWordCharacters).add(0x200C, 0x200D);  // Join_Control
  for (const char* name : {"Alphabetic", "M", "Nd", "Pc"}) word.addAll(property_set(name).value());
  return word;
}

std::optional<icu::UnicodeSet> unicode_class(std::string_view query) {
  const size_t separator = query.find_first_of(":=");
  const std::string name = loose_property_name(query.substr(0, separator));
  if (separator == std::string_view::npos) return property_set(name);
  const std::string value = loose_property_name(query.substr(separator + 1));
  if (value.empty()) return std::nullopt;
  switch (u_getPropertyEnum(name.c_str())) {
    case UCHAR_AGE: return age_set(value);
    case UCHAR_GENERAL_CATEGORY:
    case UCHAR_SCRIPT:
    case UCHAR_SCRIPT_EXTENSIONS:
    case UCHAR_GRAPHEME_CLUSTER_BREAK:
    case UCHAR_SENTENCE_BREAK:
    case UCHAR_WORD_BREAK: return property_set(name, value);
    default: return std::nullopt;
  }
}

void add_other_cases(icu::UnicodeSet& set, bool unicode) {
  constexpr int32_t kMaxVisitedCharacters = 4096;
  icu::UnicodeSet cased = set;
  // closeOver() visits every member.
  if (cased.size() > kMaxVisitedCharacters) cased.retainAll(property_set("Case_Sensitive").value());
  if (!unicode) cased.retain(0, 0x7F);
  cased.closeOver(USET_CASE_INSENSITIVE).removeAllStrings();
  if (!unicode) cased.retain(0, 0x7F);
  set.addAll(cased);
}

}  // namespace ragfs

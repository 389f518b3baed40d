#include "ragfs/fs/regex_classes.h"

#include <unicode/uchar.h>

#include <algorithm>
#include <string>
#include <utility>

#include "ragfs/base/fork_guard.h"

namespace ragfs {
namespace {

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
  return set;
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
  if (letter == 'd') return (unicode ? property_set("Nd") : ascii_class("digit")).value();
  if (letter == 's') return (unicode ? property_set("White_Space") : ascii_class("space")).value();
  if (!unicode) return ascii_class("word").value();
  icu::UnicodeSet word(0x200C, 0x200D);  // Join_Control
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

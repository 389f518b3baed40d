// The named character classes of regular expressions, and case folding, as Rust's `regex` crate defines them.
//
// Thread safety: the functions may be called from any thread. Each can take about a millisecond.
#pragma once

#include <unicode/uniset.h>

#include <optional>
#include <string_view>

namespace ragfs {

// The class [[:NAME:]], or nothing for an unknown name.
std::optional<icu::UnicodeSet> ascii_class(std::string_view name);

// The class \d, \s or \w. `letter` must be one of these three.
icu::UnicodeSet perl_class(char letter, bool unicode);

// The class \p{QUERY}, such as "Han" or "Script=Han", or nothing for an unknown property or value.
std::optional<icu::UnicodeSet> unicode_class(std::string_view query);

// Adds the characters that differ from a member only in case: by simple case folding, or else only within ASCII.
void add_other_cases(icu::UnicodeSet& set, bool unicode);

}  // namespace ragfs

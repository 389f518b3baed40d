// RegexAlphabet: rewrites the characters of a pattern and of its input, so that RE2 matches them by Unicode's rules.
//
// RE2 has two shortcomings. A class such as Unicode's \w takes over a thousand instructions, and \b knows only ASCII.
//
// 1. Characters that no set of the pattern distinguishes are replaced with one code point, their *symbol*. For the
//    pattern `\w+é`, all non-ASCII characters become one of three symbols: é, other word characters, and the rest.
//    ASCII characters are their own symbols.
// 2. If the pattern has \b, the symbol X of a non-ASCII word character is *framed* as "_X_", so RE2 sees a word
//    character from both sides. '_' itself is treated likewise.
// 3. If the pattern has \< or \>, the symbols of all non-word characters are framed with '\n'. RE2's multi-line ^ and $
//    then mean that no word character precedes or follows.
//
// A framed symbol never occurs without its frame, so no set can match from inside a frame.
// A pattern with only small sets and no word assertion needs none of this: every character is its own symbol.
// Thread safety: belongs to one thread.
#pragma once

#include <unicode/uniset.h>

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"
#include "ragfs/fs/search/regex_syntax.h"

namespace ragfs {

class RegexAlphabet {
 public:
  // Errors: invalid_regex() if the pattern has too many different sets.
  static Result<RegexAlphabet> create(const ParsedRegex& regex);

  // The symbols of `characters`, which must be a union of the pattern's sets, or the complement of one.
  icu::UnicodeSet symbols_of(const icu::UnicodeSet& characters) const;
  // An RE2 pattern that matches one of `symbols`, with its frame.
  std::string pattern_of(const icu::UnicodeSet& symbols) const;
  // Rewrites `line`, which must be valid UTF-8. The result is `line` itself, or is valid until the next call.
  std::string_view encode(std::string_view line);

 private:
  // A symbol in UTF-8, with its frame.
  struct Encoding {
    std::array<char, 7> bytes{};
    uint8_t size = 0;  // 0 = not yet known
  };

  bool assign_symbols(const std::vector<icu::UnicodeSet>& sets, const icu::UnicodeSet& unchanged);
  size_t interval_of(UChar32 character) const;
  Encoding encoding_of(UChar32 character) const;

  // The code points are divided into intervals whose characters have one symbol. Empty if nothing is rewritten.
  std::vector<UChar32> interval_starts_;
  std::vector<UChar32> interval_symbols_;
  icu::UnicodeSet framed_words_;     // symbols
  icu::UnicodeSet framed_others_;    // symbols
  std::vector<Encoding> encodings_;  // caches encoding_of() for the Basic Multilingual Plane
  std::string encoded_;
};

}  // namespace ragfs

// parse_regex(): parses a regular expression in the syntax of Rust's `regex` crate, which upstream and ripgrep use.
//
// The result describes only which lines match, so it has no captures, flags or greediness. ICU supplies the Unicode
// properties and the case folding. Syntax: https://docs.rs/regex/1/regex/#syntax
// Thread safety: the functions may be called from any thread.
#pragma once

#include <unicode/uniset.h>

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs {

enum class RegexAssertion : uint8_t {
  line_start,
  line_end,
  word_boundary,
  no_word_boundary,
  word_start,
  word_end,
  no_word_before,
  no_word_after,
};

struct RegexNode {
  enum class Kind : uint8_t { sequence, alternatives, repetition, character, assertion };
  static constexpr uint32_t kUnbounded = UINT32_MAX;

  Kind kind = Kind::sequence;
  RegexAssertion assertion = RegexAssertion::line_start;
  uint32_t set = 0;  // of a character: an index into ParsedRegex::sets
  uint32_t min = 0;  // the counts of a repetition
  uint32_t max = 0;
  uint32_t height = 0;              // levels of nodes below this one; bounded, so that the tree may be recursed
  std::vector<RegexNode> children;  // a repetition has one; those of a sequence are not sequences
};

struct ParsedRegex {
  RegexNode root;                     // a sequence
  std::vector<icu::UnicodeSet> sets;  // distinct
  std::optional<uint32_t> word_set;   // the index of the word characters, if an assertion depends on them
  bool has_word_sides = false;        // an assertion distinguishes the start of a word from its end
};

inline constexpr std::string_view kRegexTooLarge = "too large; use fewer or smaller repetitions and classes";

// Returns the error invalid_operation `Invalid regex pattern: REASON`.
std::unexpected<Error> invalid_regex(std::string_view reason);

// Errors: invalid_regex() if the pattern is invalid, unsupported or too large.
Result<ParsedRegex> parse_regex(std::string_view pattern, bool case_insensitive);

}  // namespace ragfs

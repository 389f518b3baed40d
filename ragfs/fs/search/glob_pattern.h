// GlobPattern: a compiled glob that matches relative paths.
//
// Syntax: `*` and `?` match within one component; `**` as a whole component matches zero or more components; `[a-z]`
// and `[!a]` are character classes; `{a,b}` lists alternatives and may nest; `\` escapes the next character. Empty and
// "." components are ignored. A character is a Unicode code point, or a single byte that is not valid UTF-8.
// Matching takes O(pattern length x path length) time for every pattern, so untrusted patterns are safe.
// Thread safety: immutable after parse(); match() may be called from any thread.
#pragma once

#include <cstdint>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/error.h"

namespace ragfs {

inline constexpr size_t kMaxGlobPatternBytes = 4096;

class GlobPattern {
 public:
  // Errors: invalid_operation `empty glob pattern`, `invalid glob pattern: ...`.
  static Result<GlobPattern> parse(std::string_view pattern);

  struct MatchResult {
    bool matches = false;
    bool below_may_match = false;  // a descendant of this path could match
    uint64_t steps = 0;            // work done, for SearchBudget
  };
  // `rel_path` has no leading '/' and no empty or "." component.
  MatchResult match(std::string_view rel_path) const;

 private:
  friend class GlobCompiler;
  // A pattern is compiled to the instructions of a nondeterministic finite automaton (NFA).
  enum class Op : uint8_t {
    character,         // consumes the character `code`
    any_in_component,  // consumes any character except '/'
    any,               // consumes any character, including '/'
    one_of,            // consumes a character of a class
    none_of,           // consumes a character outside a class
    split,             // continues at both `target` and `target2`
    jump,              // continues at `target`
    never,             // this branch does not match
    accept,            // the pattern matches if the path ends here
  };
  struct Instruction {
    Op op = Op::never;
    char32_t code = 0;     // for Op::character: the code point to match
    uint32_t target = 0;   // jump, split: the first successor; one_of, none_of: index into classes_
    uint32_t target2 = 0;  // split: the second successor
  };
  using CharacterClass = std::vector<std::pair<char32_t, char32_t>>;

  GlobPattern() = default;
  bool accepts_character(const Instruction& instruction, char32_t code) const;

  class StateSet;
  std::vector<Instruction> program_;
  std::vector<CharacterClass> classes_;
};

}  // namespace ragfs

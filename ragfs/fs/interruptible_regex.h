// InterruptibleRegex: decides whether an RE2 pattern matches a line, within a SearchBudget.
//
// An RE2 match cannot be interrupted and can cost (program size) x (line length) steps. Failing whenever this bound is
// high would also reject ordinary patterns on long lines, which are cheap in practice. If the bound exceeds
// kMaxRe2Steps, line_search.cc therefore uses this class: a Thompson NFA with a lazy DFA cache. Only the structure of
// the pattern is parsed; RE2 still decides which characters a literal, class or escape matches.
// Thread-safety: belongs to one thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/fs/search_budget.h"

namespace re2 {
class RE2;
}

namespace ragfs {

class InterruptibleRegex {
 public:
  // `pattern` must be valid for RE2. Returns nullptr if it uses \C, repeats a repetition without parentheses, or is
  // extremely nested or large.
  static std::unique_ptr<InterruptibleRegex> compile(std::string_view pattern, bool case_insensitive);
  ~InterruptibleRegex();

  // `line` must be valid UTF-8 without a newline. Also returns false if the budget is exhausted or the search
  // has timed out; budget.ok() distinguishes these cases from a line that does not match.
  bool matches(std::string_view line, SearchBudget& budget);

 private:
  class Compiler;
  enum class Op : uint8_t { character, split, line_start, line_end, boundary, no_boundary, accept };
  struct Instruction {
    Op op = Op::accept;
    uint32_t next = 0;
    uint32_t argument = 0;  // character: index into atoms_; split: the second successor
  };
  // The kind of character next to a position; kEdge is the start or end of the line.
  enum Neighbor : uint8_t { kEdge, kWord, kOther };
  // The NFA's active instructions, followed by the Neighbor before the position.
  using State = std::vector<uint32_t>;
  static constexpr int32_t kUnknown = -1;
  static constexpr int32_t kMatched = -2;

  InterruptibleRegex();
  // Returns the number of a DFA state, adding the state if it is new.
  int32_t intern(State state);
  // Returns the cache slot for a transition: a state number, kUnknown or kMatched.
  int32_t& transition(int32_t from, char32_t code);
  // Computes the successor of a state for one character, or for the end of the line if `character` is empty.
  int32_t step(int32_t from, char32_t code, std::string_view character, uint64_t& steps);
  // Clears the DFA cache, and returns the new number of the state `keep`.
  int32_t clear_cache(int32_t keep);

  std::vector<Instruction> program_;
  std::vector<std::unique_ptr<re2::RE2>> atoms_;  // each matches one character
  uint32_t start_ = 0;

  std::map<State, int32_t> state_numbers_;
  std::vector<const State*> states_;                                // by number
  std::vector<int32_t> ascii_transitions_;                          // index: state number * 128 + character
  std::unordered_map<uint64_t, int32_t> other_transitions_;         // by (state number << 32 | code point)
  std::unordered_map<char32_t, std::vector<int8_t>> atom_results_;  // by character, then atom; -1 = not tested
  uint64_t cache_bytes_ = 0;
  std::vector<uint64_t> visited_in_;  // by instruction: the last step that reached it
  uint64_t step_number_ = 0;
};

}  // namespace ragfs

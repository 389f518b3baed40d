// LineFilter: rules out most lines that a pattern cannot match, in one pass over the raw bytes of a file.
//
// This is many times faster than decoding each line and calling RE2 on it. The filter never rules out a matching line,
// and its time is linear in the text, whatever the pattern.
// Thread safety: immutable.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>
#include <vector>

namespace ragfs {

struct ParsedRegex;

class LineFilter {
 public:
  explicit LineFilter(const ParsedRegex& regex);
  LineFilter(LineFilter&&) noexcept;
  ~LineFilter();

  // Returns an offset in the first line that may match, or text.size(). `text` must begin at the start of a line, and
  // may be invalid UTF-8.
  size_t find_candidate(std::string_view text) const;

 private:
  class Probe;

  size_t run_probes(std::string_view text, size_t offset) const;
  size_t run_automaton(std::string_view text) const;

  std::vector<Probe> probes_;  // every match passes one of them, unless there are none
  // Sets of the automaton's states, one bit for each; see line_filter.cc.
  uint64_t first_states_ = 0;  // 0 if the automaton rules out nothing
  uint64_t last_states_ = 0;
  std::array<uint64_t, 256> entered_by_{};  // by byte
  std::array<uint64_t, 256> kept_by_{};
};

size_t count_newlines(std::string_view text);
// Returns the offset after the last '\n' before `offset`, or 0.
size_t start_of_line(std::string_view text, size_t offset);

}  // namespace ragfs

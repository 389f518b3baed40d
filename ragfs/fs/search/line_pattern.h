// LinePattern: a compiled grep pattern, which decides whether a line matches, within a SearchBudget.
//
// The pattern has ripgrep's syntax (regex_syntax.h). It is translated for RE2 (regex_alphabet.h), whose time is linear
// in the length of the line.
// Thread safety: belongs to one thread.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "ragfs/error.h"
#include "ragfs/fs/search/line_filter.h"
#include "ragfs/fs/search/search_budget.h"

namespace ragfs {

class LinePattern {
 public:
  // Errors: invalid_operation `Invalid regex pattern: ...`.
  static Result<LinePattern> compile(std::string_view pattern, bool case_insensitive);
  LinePattern(LinePattern&&) noexcept;
  LinePattern& operator=(LinePattern&&) noexcept;
  ~LinePattern();
  // `line` must be valid UTF-8 without '\n'. Returns false if the match was interrupted; `budget` is not ok() then.
  bool matches(std::string_view line, SearchBudget& budget) const;
  // Returns a byte string that every matching line contains, or "" if none is known.
  std::string_view literal() const { return literal_; }
  const LineFilter& filter() const;

 private:
  struct Program;
  LinePattern(std::unique_ptr<Program> program, std::string literal);
  size_t next_window_start(std::string_view text, size_t begin, size_t end) const;

  std::unique_ptr<Program> program_;
  std::string literal_;
};

}  // namespace ragfs

// LineSearch: finds the matching lines of one file, fed in pieces, with context lines.
//
// For: grep. Memory is bounded by the longest line kept, the context asked for and one piece, whatever the file's size.
// Not for: searching several files at once.
// Thread-safety: a LineSearch and a LinePattern each belong to one thread.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/search_budget.h"
#include "ragfs/fs/utf8.h"

namespace re2 {
class RE2;
}

namespace ragfs {

class InterruptibleRegex;

// Of a longer line only the beginning is searched and shown.
inline constexpr size_t kMaxLineBytes = size_t{16} << 20;
inline constexpr uint64_t kMaxContextLines = 1000;
// Matches that wait for the lines after them hold copies of lines. Past so many bytes they come with those they have.
inline constexpr uint64_t kMaxHeldBytes = uint64_t{64} << 20;
// Limit for callers that collect all matches in memory, measured with match_bytes().
inline constexpr uint64_t kMaxCollectedMatchBytes = uint64_t{256} << 20;

// The memory that a match occupies, including its context lines.
uint64_t match_bytes(const GrepMatch& match);

class LinePattern {
 public:
  // Errors: invalid_operation `Invalid regex pattern: ...`.
  static Result<LinePattern> compile(std::string_view pattern, bool case_insensitive);
  LinePattern(LinePattern&&) noexcept;
  LinePattern& operator=(LinePattern&&) noexcept;
  ~LinePattern();
  // `line` must be valid UTF-8. Returns false if the match was interrupted; `budget` is not ok() then.
  bool matches(std::string_view line, SearchBudget& budget) const;
  // What every matching line holds as it stands in the file; "" = unknown.
  std::string_view literal() const { return literal_; }

 private:
  LinePattern(std::unique_ptr<re2::RE2> regex, std::string literal);
  std::unique_ptr<re2::RE2> regex_;
  std::string literal_;
  mutable std::unique_ptr<InterruptibleRegex> interruptible_;  // compiled for the first line that needs it
};

struct LineSearchOptions {
  uint64_t before_context = 0;  // lines, at most kMaxContextLines
  uint64_t after_context = 0;   // lines, at most kMaxContextLines
  bool skip_binary = false;     // a file whose first 64 KiB hold a NUL gives nothing; a later NUL ends the search
  bool decode_bom = false;      // UTF-16 with a byte order mark is decoded, a UTF-8 mark is dropped
};

class LineSearch {
 public:
  // `sink` receives the matches in the order of their lines; false stops. At most `most` matches are given.
  // The search also ends when `budget` fails, which the caller must check.
  LineSearch(const LinePattern& pattern, const LineSearchOptions& options, std::string label, uint64_t most,
             const GrepSink& sink, SearchBudget& budget);

  // Searches what `bytes` completes. The first piece tells mark and binary file: it is 64 KiB or the whole file. False
  // when nothing further is wanted of this file.
  bool feed(std::string_view bytes);
  // The file ends here.
  void finish();

  uint64_t found() const { return found_; }
  // The sink asked to stop.
  bool stopped() const { return stopped_; }

 private:
  bool begin(std::string_view& bytes);
  bool feed_text(std::string_view text);
  // Passes by the lines that cannot match.
  void skip_lines(std::string_view& text);
  void line(std::string_view raw);
  void give_complete(bool all);
  bool wanted() const { return !stopped_ && budget_.ok() && (found_ < most_ || !pending_.empty()); }

  const LinePattern& pattern_;
  LineSearchOptions options_;
  const std::string label_;
  const uint64_t most_;
  const GrepSink& sink_;
  SearchBudget& budget_;

  bool begun_ = false;
  bool binary_ = false;  // a NUL was met
  bool ended_ = false;   // no further line is searched
  bool stopped_ = false;
  std::unique_ptr<Utf16Decoder> decoder_;
  std::string decoded_;
  std::string partial_;  // of a line that goes on in the next piece
  uint64_t line_number_ = 0;
  uint64_t found_ = 0;
  std::deque<GrepLine> before_;
  uint64_t before_bytes_ = 0;
  std::deque<GrepMatch> pending_;  // matches that wait for lines after them
  uint64_t held_bytes_ = 0;        // of the lines in them
};

}  // namespace ragfs

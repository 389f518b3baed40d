// LineSearch: finds the matching lines of one file and their context lines, for grep.
//
// The file is fed in chunks. Memory use depends on the line length, the number of context lines and the chunk size, but
// not on the size of the file.
// Thread safety: belongs to one thread.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/search/line_pattern.h"
#include "ragfs/fs/search/search_budget.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {

inline constexpr size_t kMaxLineBytes = size_t{64} << 20;
// Bounds the context lines and the matches that wait for theirs.
inline constexpr uint64_t kMaxBufferedLineBytes = uint64_t{128} << 20;
// Limit for callers that collect all matches in memory, measured with match_bytes().
inline constexpr uint64_t kMaxCollectedMatchBytes = uint64_t{256} << 20;

// The memory that a match occupies, including its context lines.
uint64_t match_bytes(const GrepMatch& match);

struct LineSearchOptions {
  uint64_t before_context = 0;  // lines
  uint64_t after_context = 0;   // lines
  bool skip_binary = false;     // skip a file with a NUL in its first 64 KiB; stop at a later NUL
  bool decode_bom = false;      // decode UTF-16 that has a byte order mark, and drop a UTF-8 mark
  uint64_t max_buffered_bytes = kMaxBufferedLineBytes;
};

class LineSearch {
 public:
  // `sink` receives up to `max_matches` matches in line order, with `label` as their file name, and returns false to
  // stop. The search also ends when `budget` fails or at an exceeded_limit(). The caller must check both.
  // `pattern`, `sink` and `budget` must outlive this object.
  LineSearch(const LinePattern& pattern, const LineSearchOptions& options, std::string label, uint64_t max_matches,
             const GrepSink& sink, SearchBudget& budget);

  // Sets GrepMatch::file_size of the later matches.
  void set_file_size(uint64_t bytes) { file_size_ = bytes; }
  // Searches the lines that `bytes` completes. Returns false if no more input is needed. The first chunk must be at
  // least 64 KiB or the whole file, for detecting binary files and byte order marks.
  bool feed(std::string_view bytes);
  // Signals the end of the file: searches the last line and emits the pending matches.
  void finish();

  uint64_t found() const { return found_; }
  // True if a match was refused: `sink` returned false, or `budget` had failed. Reaching `max_matches` does not count.
  bool stopped() const { return stopped_; }
  // Describes the limit that ended the search, kMaxLineBytes or kMaxBufferedLineBytes, or is empty.
  std::string_view exceeded_limit() const { return exceeded_limit_; }

 private:
  bool inspect_first_chunk(std::string_view& bytes);
  bool feed_text(std::string_view text);
  // Skips the leading lines of `text` that are neither a possible match nor its context. Returns the number of bytes
  // from the first possible match to the end of `text`.
  size_t skip_lines(std::string_view& text);
  void process_line(std::string_view raw);
  void emit_matches(bool include_incomplete);
  void stop_at_limit(std::string_view description);
  bool needs_more_lines() const { return !stopped_ && budget_.ok() && (found_ < max_matches_ || !pending_.empty()); }

  const LinePattern& pattern_;
  const LineSearchOptions options_;
  const std::string label_;
  const uint64_t max_matches_;
  const GrepSink& sink_;
  SearchBudget& budget_;

  uint64_t file_size_ = 0;
  bool started_ = false;
  bool binary_ = false;  // a NUL was found
  bool ended_ = false;   // no further line is searched
  bool stopped_ = false;
  std::string_view exceeded_limit_;
  std::unique_ptr<Utf16Decoder> decoder_;
  std::string decoded_;
  std::string partial_line_;  // the start of a line that continues in the next chunk
  uint64_t line_number_ = 0;
  uint64_t found_ = 0;
  std::deque<GrepLine> before_;
  uint64_t before_bytes_ = 0;
  std::deque<GrepMatch> pending_;  // matches whose after-context is incomplete
  uint64_t pending_bytes_ = 0;     // their match_bytes()
};

}  // namespace ragfs

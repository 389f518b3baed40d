#include "ragfs/fs/search/line_search.h"

#include <algorithm>
#include <cstring>

namespace ragfs {
namespace {

constexpr size_t kBinaryProbeBytes = size_t{64} << 10;
constexpr size_t kPieceBytes = size_t{64} << 10;
constexpr std::string_view kLineTooLong = "a line is longer than 64 MiB; exclude this file from the search";
constexpr std::string_view kContextTooLarge = "the context of the matches exceeds 128 MiB; request fewer context lines";

uint64_t context_line_bytes(std::string_view content) { return sizeof(GrepLine) + content.size(); }

}  // namespace

LineSearch::LineSearch(const LinePattern& pattern, const LineSearchOptions& options, std::string label,
                       uint64_t max_matches, const GrepSink& sink, SearchBudget& budget)
    : pattern_(pattern),
      options_(options),
      label_(std::move(label)),
      max_matches_(max_matches),
      sink_(sink),
      budget_(budget) {}

// Handles a byte order mark and detects a binary file. Returns false if the file is to be skipped.
bool LineSearch::inspect_first_chunk(std::string_view& bytes) {
  started_ = true;
  if (options_.decode_bom) {
    const bool little_endian = bytes.starts_with("\xFF\xFE");
    if (little_endian || bytes.starts_with("\xFE\xFF")) {
      decoder_ = std::make_unique<Utf16Decoder>(!little_endian);
      bytes.remove_prefix(2);
      return true;
    }
    if (bytes.starts_with("\xEF\xBB\xBF")) bytes.remove_prefix(3);
  }
  const size_t probed = std::min(bytes.size(), kBinaryProbeBytes);
  return !options_.skip_binary || probed == 0 || std::memchr(bytes.data(), '\0', probed) == nullptr;
}

bool LineSearch::feed(std::string_view bytes) {
  if (ended_) return false;
  if (!started_ && !inspect_first_chunk(bytes)) {
    ended_ = true;
    return false;
  }
  if (decoder_ != nullptr) {
    decoded_.clear();
    decoder_->feed(bytes, decoded_);
    return feed_text(decoded_);
  }
  // feed_text() passes over its text three times, so give it pieces that stay in the CPU's cache. They end with a line,
  // because the filter cannot skip a line that is split.
  while (true) {
    const size_t newline = bytes.find('\n', kPieceBytes);
    if (newline == std::string_view::npos) return feed_text(bytes);
    if (!feed_text(bytes.substr(0, newline + 1))) return false;
    bytes.remove_prefix(newline + 1);
  }
}

bool LineSearch::feed_text(std::string_view text) {
  if (options_.skip_binary && decoder_ == nullptr) {
    const size_t nul = text.find('\0');
    binary_ = nul != std::string_view::npos;
    text = text.substr(0, nul);
  }
  size_t unfiltered_bytes = SIZE_MAX;
  while (!text.empty() && !ended_) {
    // No line may be skipped if it continues a line of the previous chunk, or if a match needs it as context.
    if (text.size() < unfiltered_bytes && partial_line_.empty() && pending_.empty()) {
      unfiltered_bytes = skip_lines(text);
    }
    const size_t newline = text.find('\n');
    const std::string_view segment = text.substr(0, newline);
    if (partial_line_.size() + segment.size() > kMaxLineBytes) {
      stop_at_limit(kLineTooLong);
      break;
    }
    if (newline == std::string_view::npos) {
      partial_line_ += segment;
      break;
    }
    text.remove_prefix(newline + 1);
    if (partial_line_.empty()) {
      process_line(segment);
    } else {
      partial_line_ += segment;
      process_line(partial_line_);
      partial_line_.clear();
    }
    ended_ = !needs_more_lines();
  }
  ended_ = ended_ || binary_;
  return !ended_;
}

size_t LineSearch::skip_lines(std::string_view& text) {
  const size_t candidate = pattern_.filter().find_candidate(text);
  const size_t unfiltered_bytes = text.size() - candidate;
  size_t skipped = start_of_line(text, candidate);
  // These lines replace all of before_.
  for (uint64_t i = 0; i < options_.before_context && skipped > 0; ++i) skipped = start_of_line(text, skipped - 1);
  line_number_ += count_newlines(text.substr(0, skipped));
  budget_.earn(skipped);
  text.remove_prefix(skipped);
  return unfiltered_bytes;
}

void LineSearch::finish() {
  if (decoder_ != nullptr && !ended_) {
    decoded_.clear();
    decoder_->finish(decoded_);
    feed_text(decoded_);
  }
  // A final line without a newline is searched, unless a NUL ended it.
  if (!ended_ && !partial_line_.empty()) process_line(partial_line_);
  partial_line_.clear();
  ended_ = true;
  if (!stopped_) emit_matches(true);
}

void LineSearch::stop_at_limit(std::string_view description) {
  exceeded_limit_ = description;
  ended_ = stopped_ = true;
}

uint64_t match_bytes(const GrepMatch& match) {
  uint64_t bytes = sizeof(GrepMatch) + match.file.size() + match.content.size();
  for (const GrepLine& line : match.before) bytes += context_line_bytes(line.content);
  for (const GrepLine& line : match.after) bytes += context_line_bytes(line.content);
  return bytes;
}

// Handles one line without its '\n'.
void LineSearch::process_line(std::string_view raw) {
  ++line_number_;
  if (raw.ends_with('\r')) raw.remove_suffix(1);
  std::string replaced;
  if (!is_valid_utf8(raw)) {
    // An invalid byte becomes three bytes, so the limit must be checked again.
    replaced.reserve(std::min(3 * raw.size(), kMaxLineBytes));
    while (!raw.empty()) {
      const std::string piece = lossy_utf8(take_utf8_piece(raw));
      if (replaced.size() + piece.size() > kMaxLineBytes) return stop_at_limit(kLineTooLong);
      replaced += piece;
    }
    raw = replaced;
  }
  pending_bytes_ += pending_.size() * context_line_bytes(raw);
  if (before_bytes_ + pending_bytes_ > options_.max_buffered_bytes) return stop_at_limit(kContextTooLarge);
  for (GrepMatch& match : pending_) match.after.push_back({line_number_, std::string(raw)});
  if (!stopped_ && found_ < max_matches_ && pattern_.matches(raw, budget_)) {
    ++found_;
    pending_.push_back({label_, line_number_, std::string(raw), {before_.begin(), before_.end()}, {}, file_size_});
    pending_bytes_ += match_bytes(pending_.back());
  }
  if (options_.before_context > 0) {
    before_.push_back({line_number_, std::string(raw)});
    before_bytes_ += context_line_bytes(raw);
    if (before_.size() > options_.before_context) {
      before_bytes_ -= context_line_bytes(before_.front().content);
      before_.pop_front();
    }
  }
  emit_matches(false);
}

// Passes pending matches to the sink: those with complete after-context, or all of them.
void LineSearch::emit_matches(bool include_incomplete) {
  while (!pending_.empty() && (include_incomplete || pending_.front().after.size() == options_.after_context)) {
    GrepMatch match = std::move(pending_.front());
    pending_.pop_front();
    pending_bytes_ -= match_bytes(match);
    if (budget_.spend(0) && sink_(std::move(match))) continue;  // spend(0) checks the deadline
    stopped_ = true;
    pending_.clear();
  }
}

}  // namespace ragfs

#include "ragfs/fs/line_search.h"

#include <re2/re2.h>
#include <string.h>

#include <algorithm>
#include <charconv>
#include <cstring>
#include <ctime>

#include "ragfs/fs/interruptible_regex.h"

namespace ragfs {
namespace {

constexpr size_t kBinaryProbeBytes = size_t{64} << 10;
constexpr size_t kMaxPatternBytes = size_t{64} << 10;
constexpr int64_t kMaxRegexBytes = int64_t{8} << 20;
constexpr int kMaxInstructions = 100'000;
// RE2 cannot be interrupted while it compiles a pattern. These limits keep the compile time near one second.
constexpr size_t kMaxUnicodeClasses = 256;               // each costs up to a millisecond
constexpr size_t kMaxOptionalItems = 4096;               // "a?" and "a{0,n}" cost (their number) x (program size)
constexpr int64_t kMaxExpandedBytes = int64_t{1} << 20;  // of a program with counted repetitions

// Thresholds for the worst case of one RE2 match, (program size) x (line length).
constexpr uint64_t kMaxRe2Steps = 20'000'000;     // above it, InterruptibleRegex matches the line
constexpr uint64_t kMaxUntimedSteps = 1'000'000;  // above it, the CPU time is charged to the budget

int64_t thread_cpu_ns() {
  timespec now{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
  return now.tv_sec * 1'000'000'000 + now.tv_nsec;
}

// Counts Unicode classes and optional items, where "{m,n}" counts as n. The pattern is not parsed, so the counts may be
// too high.
bool is_costly_to_compile(std::string_view pattern) {
  size_t classes = 0;
  size_t optional = 0;
  for (size_t i = 0; i < pattern.size(); ++i) {
    const std::string_view rest = pattern.substr(i);
    if (rest.starts_with("\\p") || rest.starts_with("\\P")) ++classes;
    if (rest.starts_with('?')) ++optional;
    if (!rest.starts_with(',')) continue;
    uint16_t count = 0;
    const char* const end = std::from_chars(rest.data() + 1, rest.data() + rest.size(), count).ptr;
    if (end != rest.data() + rest.size() && *end == '}') optional += count;
  }
  return classes > kMaxUnicodeClasses || optional > kMaxOptionalItems;
}

// Returns the pattern if it is a plain string, or "". U+FFFD is excluded because it also matches invalid UTF-8, which a
// search of the raw bytes would miss.
std::string literal_of(std::string_view pattern, bool case_insensitive) {
  const bool plain = !case_insensitive && pattern.find_first_of("\\.+*?()|[]{}^$\n") == std::string_view::npos &&
                     pattern.find("\xEF\xBF\xBD") == std::string_view::npos;
  return std::string(plain ? pattern : std::string_view{});
}

}  // namespace

LinePattern::LinePattern(std::unique_ptr<re2::RE2> regex, std::string literal)
    : regex_(std::move(regex)), literal_(std::move(literal)) {}
LinePattern::LinePattern(LinePattern&&) noexcept = default;
LinePattern& LinePattern::operator=(LinePattern&&) noexcept = default;
LinePattern::~LinePattern() = default;

Result<LinePattern> LinePattern::compile(std::string_view pattern, bool case_insensitive) {
  if (pattern.size() > kMaxPatternBytes) {
    return fail(ErrorCode::invalid_operation, "Invalid regex pattern: longer than 64 KiB");
  }
  const auto too_large = [] {
    return fail(ErrorCode::invalid_operation, "Invalid regex pattern: too large; use fewer or smaller repetitions");
  };
  if (is_costly_to_compile(pattern)) return too_large();
  const auto compile_within = [&](int64_t max_bytes) {
    re2::RE2::Options options;
    options.set_case_sensitive(!case_insensitive);
    options.set_log_errors(false);
    options.set_max_mem(max_bytes);
    return std::make_unique<re2::RE2>(re2::StringPiece(pattern.data(), pattern.size()), options);
  };
  // RE2's max_mem covers both the program and the DFA's cache. To limit the program without shrinking the cache, a
  // pattern that may have counted repetitions is first compiled with a smaller max_mem, and that result is discarded.
  if (pattern.contains('{') && compile_within(kMaxExpandedBytes)->error_code() == re2::RE2::ErrorPatternTooLarge) {
    return too_large();
  }
  auto regex = compile_within(kMaxRegexBytes);
  if (!regex->ok()) return fail(ErrorCode::invalid_operation, "Invalid regex pattern: " + regex->error());
  if (regex->ProgramSize() > kMaxInstructions) return too_large();
  return LinePattern(std::move(regex), literal_of(pattern, case_insensitive));
}

bool LinePattern::matches(std::string_view line, SearchBudget& budget) const {
  const uint64_t worst_steps = static_cast<uint64_t>(regex_->ProgramSize()) * line.size();
  if (worst_steps > kMaxRe2Steps) {
    if (interruptible_ == nullptr) {
      interruptible_ = InterruptibleRegex::compile(regex_->pattern(), !regex_->options().case_sensitive());
    }
    // If InterruptibleRegex does not support the pattern, exhaust the budget, so that the search ends with an error.
    // spend() then returns false.
    return interruptible_ != nullptr ? interruptible_->matches(line, budget) : budget.spend(UINT64_MAX);
  }
  // The budget grows with the input, so that the total CPU time is linear in it. earn() also checks the deadline.
  if (!budget.earn(line.size() + 1)) return false;
  const bool timed = worst_steps > kMaxUntimedSteps;
  const int64_t start_ns = timed ? thread_cpu_ns() : 0;
  const bool found = re2::RE2::PartialMatch(re2::StringPiece(line.data(), line.size()), *regex_);
  if (!timed) return found;
  return budget.spend(static_cast<uint64_t>(thread_cpu_ns() - start_ns) / SearchBudget::kStepNs) && found;
}

LineSearch::LineSearch(const LinePattern& pattern, const LineSearchOptions& options, std::string label,
                       uint64_t max_matches, const GrepSink& sink, SearchBudget& budget)
    : pattern_(pattern),
      options_(options),
      label_(std::move(label)),
      max_matches_(max_matches),
      sink_(sink),
      budget_(budget) {
  options_.before_context = std::min(options_.before_context, kMaxContextLines);
  options_.after_context = std::min(options_.after_context, kMaxContextLines);
}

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
  if (decoder_ == nullptr) return feed_text(bytes);
  decoded_.clear();
  decoder_->feed(bytes, decoded_);
  return feed_text(decoded_);
}

bool LineSearch::feed_text(std::string_view text) {
  if (options_.skip_binary && decoder_ == nullptr) {
    const size_t nul = text.find('\0');
    binary_ = nul != std::string_view::npos;
    text = text.substr(0, nul);
  }
  while (!text.empty() && !ended_) {
    skip_lines(text);
    const size_t newline = text.find('\n');
    const std::string_view segment = text.substr(0, newline);
    const size_t room = kMaxLineBytes - partial_line_.size();
    if (newline == std::string_view::npos) {
      partial_line_ += segment.substr(0, room);
      break;
    }
    text.remove_prefix(newline + 1);
    if (partial_line_.empty()) {
      process_line(segment.substr(0, room));
    } else {
      partial_line_ += segment.substr(0, room);
      process_line(partial_line_);
      partial_line_.clear();
    }
    ended_ = !needs_more_lines();
  }
  ended_ = ended_ || binary_;
  return !ended_;
}

// One memmem() over the chunk is cheaper than matching each line, and most files contain no match.
void LineSearch::skip_lines(std::string_view& text) {
  const std::string_view literal = pattern_.literal();
  // No line may be skipped if it continues a line of the previous chunk, or if it could be needed as context.
  if (literal.empty() || !partial_line_.empty() || !pending_.empty() || options_.before_context > 0) return;
  const void* hit = ::memmem(text.data(), text.size(), literal.data(), literal.size());
  const size_t candidate =
      hit == nullptr ? text.size() : static_cast<size_t>(static_cast<const char*>(hit) - text.data());
  const size_t newline = text.substr(0, candidate).rfind('\n');
  if (newline == std::string_view::npos) return;
  line_number_ += static_cast<uint64_t>(std::ranges::count(text.substr(0, newline + 1), '\n'));
  text.remove_prefix(newline + 1);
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

namespace {

uint64_t content_bytes(const GrepMatch& match) {
  uint64_t bytes = match.content.size();
  for (const GrepLine& line : match.before) bytes += line.content.size();
  for (const GrepLine& line : match.after) bytes += line.content.size();
  return bytes;
}

}  // namespace

uint64_t match_bytes(const GrepMatch& match) {
  const uint64_t lines = match.before.size() + match.after.size();
  return sizeof(GrepMatch) + match.file.size() + lines * sizeof(GrepLine) + content_bytes(match);
}

// Handles one line without its '\n'.
void LineSearch::process_line(std::string_view raw) {
  ++line_number_;
  if (raw.ends_with('\r')) raw.remove_suffix(1);
  std::string replaced;
  if (!is_valid_utf8(raw)) {
    replaced = lossy_utf8(raw);
    raw = replaced;
  }
  // This line is about to be copied into each pending match. If the copies would be too large, emit the matches first.
  if (pending_.size() * raw.size() > kMaxBufferedLineBytes) emit_matches(true);
  for (GrepMatch& match : pending_) {
    if (match.after.size() == options_.after_context) continue;
    match.after.push_back({line_number_, std::string(raw)});
    pending_bytes_ += raw.size();
  }
  if (!stopped_ && found_ < max_matches_ && pattern_.matches(raw, budget_)) {
    ++found_;
    pending_.push_back({label_, line_number_, std::string(raw), {before_.begin(), before_.end()}, {}});
    pending_bytes_ += content_bytes(pending_.back());
  }
  if (options_.before_context > 0) {
    before_.push_back({line_number_, std::string(raw)});
    before_bytes_ += raw.size();
    while (before_.size() > options_.before_context || before_bytes_ > kMaxBufferedLineBytes) {
      before_bytes_ -= before_.front().content.size();
      before_.pop_front();
    }
  }
  emit_matches(pending_bytes_ > kMaxBufferedLineBytes);
}

// Passes pending matches to the sink: those with complete after-context, or all of them.
void LineSearch::emit_matches(bool include_incomplete) {
  while (!pending_.empty() && (include_incomplete || pending_.front().after.size() == options_.after_context)) {
    GrepMatch match = std::move(pending_.front());
    pending_.pop_front();
    pending_bytes_ -= content_bytes(match);
    if (budget_.spend(0) && sink_(std::move(match))) continue;  // spend(0) checks the deadline
    stopped_ = true;
    pending_.clear();
  }
}

}  // namespace ragfs

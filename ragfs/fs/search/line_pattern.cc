#include "ragfs/fs/search/line_pattern.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <string.h>
#include <unicode/utf8.h>

#include <algorithm>
#include <ctime>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/search/regex_alphabet.h"
#include "ragfs/fs/search/regex_syntax.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

constexpr int64_t kMaxRegexBytes = int64_t{32} << 20;  // mostly for DFA states, which are allocated on demand
constexpr uint32_t kMaxRe2Count = 1000;                // RE2's limit for the product of nested repetition counts
// RE2 cannot be interrupted while it compiles a pattern. These limits keep the compile time near one second.
constexpr uint64_t kMaxInstructions = 200'000;
constexpr uint64_t kMaxOptionalItems = 5000;  // "a?" and "a{0,n}" cost (their number) x (program size)

// Thresholds for the worst case of one call of RE2, in steps of SearchBudget.
constexpr uint64_t kMaxUntimedSteps = 1'000'000;   // above it, the CPU time is charged to the budget
constexpr uint64_t kWindowSteps = 20'000'000;      // above it, a line is searched in windows
constexpr uint64_t kMaxWindowSteps = 500'000'000;  // above it, the search fails

// Reading the CPU time costs about as much as matching a short line, so only a call that may be expensive is timed.
// With a large pattern, even a short line can cost more than it earns, and such lines add up.
bool needs_timing(uint64_t steps_per_byte, uint64_t bytes) {
  constexpr uint64_t kNewStateFactor = 4;  // a step takes longer if it builds a state of the DFA
  const uint64_t worst_steps = steps_per_byte * bytes;
  return worst_steps > kMaxUntimedSteps || worst_steps * kNewStateFactor > (bytes + 1) * SearchBudget::kStepsPerByte;
}

// For word boundaries, RegexAlphabet encodes a byte as up to five.
bool is_too_long_to_encode(RegexAlphabet& alphabet, std::string_view line) {
  constexpr size_t kMaxEncodedBytes = size_t{96} << 20;
  if (line.size() <= kMaxEncodedBytes / 5) return false;
  size_t bytes = 0;
  while (!line.empty() && bytes <= kMaxEncodedBytes) bytes += alphabet.encode(take_utf8_piece(line)).size();
  return bytes > kMaxEncodedBytes;
}

int64_t thread_cpu_ns() {
  timespec now{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
  return now.tv_sec * 1'000'000'000 + now.tv_nsec;
}

// A match may start and end anywhere, so `.*a\w+` matches the same lines as the cheaper `a\w`.
void trim_repetitions(std::vector<RegexNode>& sequence) {
  const auto is_repetition = [](const RegexNode& node) { return node.kind == RegexNode::Kind::repetition; };
  for (int side = 0; side < 2; ++side) {
    while (!sequence.empty() && is_repetition(sequence.back()) && sequence.back().min == 0) sequence.pop_back();
    if (!sequence.empty() && is_repetition(sequence.back())) sequence.back().max = sequence.back().min;
    std::ranges::reverse(sequence);
  }
}

// Returns the longest string among the items of the pattern. U+FFFD is excluded because it also matches invalid UTF-8,
// which a search of the raw bytes would miss.
std::string required_literal(const ParsedRegex& regex) {
  std::string longest;
  std::string current;
  for (const RegexNode& node : regex.root.children) {
    const icu::UnicodeSet* const set = node.kind == RegexNode::Kind::character ? &regex.sets[node.set] : nullptr;
    if (set == nullptr || set->size() != 1 || set->contains(0xFFFD)) {
      current.clear();
      continue;
    }
    append_utf8(current, static_cast<char32_t>(set->charAt(0)));
    if (current.size() > longest.size()) longest = current;
  }
  return longest;
}

// A part of a pattern in RE2's syntax, and its costs.
struct Re2Fragment {
  std::string text;
  uint64_t instructions = 1;    // an estimate
  uint64_t steps_per_byte = 0;  // the instructions that can be active at once
  uint64_t optional_items = 0;
  uint64_t counted_characters = 0;  // the most that a match has outside unbounded repetitions
  uint32_t count_product = 1;       // see kMaxRe2Count

  bool is_too_large() const { return instructions > kMaxInstructions || optional_items > kMaxOptionalItems; }
};

// Translates a parsed pattern. It stops early once a fragment is_too_large(), and the result then is too.
class Re2Translator {
 public:
  Re2Translator(const ParsedRegex& regex, const RegexAlphabet& alphabet)
      : alphabet_(alphabet), is_repeated_(regex.sets.size()) {
    for (const icu::UnicodeSet& set : regex.sets) symbols_.push_back(alphabet.symbols_of(set));
  }

  Re2Fragment translate(const RegexNode& node, bool repeated) {
    // In the order of RegexAssertion.
    static constexpr const char* kAssertions[] = {"\\A",       "\\z",       "\\b",    "\\B",
                                                  "(?m:^)\\b", "(?m:$)\\b", "(?m:^)", "(?m:$)"};
    if (node.kind == Kind::assertion) {
      return {.text = kAssertions[std::to_underlying(node.assertion)], .steps_per_byte = 1};
    }
    if (node.kind == Kind::repetition) return translate_repetition(node, repeated);
    if (node.kind != Kind::character) return translate_list(node, repeated);
    if (repeated) is_repeated_[node.set] = true;
    const icu::UnicodeSet& symbols = symbols_[node.set];
    const auto ranges = static_cast<uint64_t>(symbols.getRangeCount());
    std::string text = alphabet_.pattern_of(symbols);
    // RE2 (2022-06) loses the 'A' when it merges the alternatives of `a|[Aa]`. It does not merge a repetition.
    if (alternatives_depth_ > 0 && symbols.size() == 2) text += "{1}";
    return {.text = std::move(text),
            .instructions = std::max<uint64_t>(ranges, 1),
            .steps_per_byte = 1 + ranges / 4,  // a range that does not match costs little
            .counted_characters = 1};
  }

  // The symbols that no unbounded repetition of the translated nodes can match.
  icu::UnicodeSet counted_symbols() const {
    icu::UnicodeSet counted = alphabet_.symbols_of(icu::UnicodeSet(0, kMaxCodePoint));
    for (size_t i = 0; i < symbols_.size(); ++i) {
      if (is_repeated_[i]) counted.removeAll(symbols_[i]);
    }
    return counted;
  }

 private:
  using Kind = RegexNode::Kind;

  Re2Fragment translate_list(const RegexNode& node, bool repeated) {
    const bool is_sequence = node.kind == Kind::sequence;
    if (!is_sequence) ++alternatives_depth_;
    Re2Fragment list{.text = "(?:", .steps_per_byte = node.children.empty() ? 1U : 0U};
    const icu::UnicodeSet* run_start = nullptr;
    for (const RegexNode& child : node.children) {
      const Re2Fragment item = translate(child, repeated);
      if (!is_sequence && &child != &node.children.front()) list.text += '|';
      list.text += item.text;
      list.instructions += item.instructions;
      list.optional_items += item.optional_items;
      list.count_product = std::max(list.count_product, item.count_product);
      list.counted_characters = is_sequence ? list.counted_characters + item.counted_characters
                                            : std::max(list.counted_characters, item.counted_characters);
      // In a run of characters, a second partial match can start only where the first character can occur again.
      const bool in_run = is_sequence && child.kind == Kind::character && item.steps_per_byte == 1;
      if (!in_run) run_start = nullptr;
      if (run_start == nullptr || run_start->containsSome(symbols_[child.set])) {
        list.steps_per_byte += item.steps_per_byte;
      }
      if (in_run && run_start == nullptr) run_start = &symbols_[child.set];
      if (list.is_too_large()) break;
    }
    if (!is_sequence) --alternatives_depth_;
    list.text += ')';
    return list;
  }

  Re2Fragment translate_repetition(const RegexNode& node, bool repeated) {
    if (node.max == 0) return translate(RegexNode(), repeated);
    const bool unbounded = node.max == RegexNode::kUnbounded;
    Re2Fragment item = translate(node.children[0], repeated || unbounded);
    if (item.is_too_large()) return item;
    const uint32_t copies = unbounded ? std::max(node.min, 1U) : node.max;
    Re2Fragment result{.instructions = item.instructions * copies + 1,
                       .steps_per_byte = item.steps_per_byte * copies + 1,
                       .optional_items = item.optional_items * copies + (copies - node.min),
                       .counted_characters = unbounded ? 0 : item.counted_characters * copies};
    if (result.is_too_large()) return result;
    // A count above RE2's limit is written as several repetitions.
    const uint32_t max_count = std::min(copies, kMaxRe2Count / item.count_product);
    result.count_product = item.count_product * max_count;
    for (uint32_t done = 0; done < copies; done += max_count) {
      const uint32_t max = std::min(max_count, copies - done);
      const uint32_t min = std::min(max, node.min - std::min(node.min, done));
      result.text += fmt::format("(?:{}){{{},{}}}", item.text, min, unbounded ? "" : std::to_string(max));
    }
    return result;
  }

  const RegexAlphabet& alphabet_;
  std::vector<icu::UnicodeSet> symbols_;  // of each set
  std::vector<bool> is_repeated_;         // whether a set occurs in an unbounded repetition
  int alternatives_depth_ = 0;
};

}  // namespace

struct LinePattern::Program {
  RegexAlphabet alphabet;
  std::unique_ptr<re2::RE2> regex;
  uint64_t steps_per_byte;  // in the worst case
  // A match contains at most `max_counted_symbols` members of `counted_symbols`.
  icu::UnicodeSet counted_symbols;
  uint64_t max_counted_symbols;
  LineFilter filter;
};

LinePattern::LinePattern(std::unique_ptr<Program> program, std::string literal)
    : program_(std::move(program)), literal_(std::move(literal)) {}
LinePattern::LinePattern(LinePattern&&) noexcept = default;
LinePattern& LinePattern::operator=(LinePattern&&) noexcept = default;
LinePattern::~LinePattern() = default;

const LineFilter& LinePattern::filter() const { return program_->filter; }

Result<LinePattern> LinePattern::compile(std::string_view pattern, bool case_insensitive) {
  RAGFS_ASSIGN_OR_RETURN(ParsedRegex parsed, parse_regex(pattern, case_insensitive));
  trim_repetitions(parsed.root.children);
  RAGFS_ASSIGN_OR_RETURN(RegexAlphabet alphabet, RegexAlphabet::create(parsed));
  Re2Translator translator(parsed, alphabet);
  Re2Fragment whole = translator.translate(parsed.root, false);
  if (whole.is_too_large()) return invalid_regex(kRegexTooLarge);
  if (parsed.word_set) {
    // An empty match, such as that of \B, must not be found inside a symbol or its frame.
    const std::string any = alphabet.pattern_of(alphabet.symbols_of(icu::UnicodeSet(0, kMaxCodePoint)));
    whole.text = fmt::format("(?:\\A|{}){}", any, whole.text);
    ++whole.counted_characters;
  }
  re2::RE2::Options options;
  options.set_log_errors(false);
  options.set_max_mem(kMaxRegexBytes);
  auto regex = std::make_unique<re2::RE2>(whole.text, options);
  if (!regex->ok()) return invalid_regex(kRegexTooLarge);
  const icu::UnicodeSet counted = translator.counted_symbols();
  Program program{std::move(alphabet),      std::move(regex),  whole.steps_per_byte + 1, counted,
                  whole.counted_characters, LineFilter(parsed)};
  return LinePattern(std::make_unique<Program>(std::move(program)), required_literal(parsed));
}

// A call of RE2 cannot be interrupted. It usually takes one step per byte, but up to steps_per_byte if its DFA grows
// too large. A long line is therefore searched in overlapping windows, and the budget is checked between them. RE2 sees
// the text around a window, so assertions keep their meaning. If a match could span the whole window, as one of `a.*b`
// can, the window doubles instead of moving, up to kMaxWindowSteps.
bool LinePattern::matches(std::string_view line, SearchBudget& budget) const {
  if (!literal_.empty() &&
      (line.empty() || ::memmem(line.data(), line.size(), literal_.data(), literal_.size()) == nullptr)) {
    budget.earn(line.size() + 1);
    return false;
  }
  if (is_too_long_to_encode(program_->alphabet, line)) return budget.spend(UINT64_MAX);
  const std::string_view text = program_->alphabet.encode(line);
  const size_t window_bytes = kWindowSteps / program_->steps_per_byte;
  for (size_t begin = 0, end = 0;; begin = next_window_start(text, begin, end)) {
    const size_t new_bytes = std::min(text.size() - end, std::max(window_bytes, end - begin));
    end += new_bytes;
    // The budget grows with the input, so that the total CPU time is linear in it. earn() also checks the deadline.
    if (!budget.earn(new_bytes + 1)) return false;
    const uint64_t worst_steps = program_->steps_per_byte * (end - begin);
    if (worst_steps > kMaxWindowSteps) return budget.spend(UINT64_MAX);
    const bool timed = needs_timing(program_->steps_per_byte, end - begin);
    const int64_t start_ns = timed ? thread_cpu_ns() : 0;
    const bool found = program_->regex->Match({text.data(), text.size()}, begin, end, re2::RE2::UNANCHORED, nullptr, 0);
    if (timed && !budget.spend(static_cast<uint64_t>(thread_cpu_ns() - start_ns) / SearchBudget::kStepNs)) return false;
    if (found || end == text.size()) return found;
  }
}

// Returns an offset from `begin` on, such that no match that ends after `end` starts before it.
size_t LinePattern::next_window_start(std::string_view text, size_t begin, size_t end) const {
  if (program_->counted_symbols.isEmpty()) return begin;
  for (uint64_t counted = 0; end > begin && counted <= program_->max_counted_symbols;) {
    std::string_view rest = text.substr(--end);
    if (!U8_IS_TRAIL(rest[0]) && program_->counted_symbols.contains(static_cast<UChar32>(take_code_point(rest)))) {
      ++counted;
    }
  }
  return end;
}

}  // namespace ragfs

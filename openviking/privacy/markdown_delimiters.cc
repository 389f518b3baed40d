#include "openviking/privacy/markdown_delimiters.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "openviking/privacy/ascii_outline.h"
#include "openviking/privacy/privacy_names.h"

namespace ragfs::openviking {
namespace {

// Consecutive equal characters.
struct Run {
  size_t begin = 0;
  size_t size = 0;
  size_t end() const { return begin + size; }
};

class DelimiterFinder {
 public:
  DelimiterFinder(std::u32string_view text, std::string_view outline)
      : text_(text), outline_(outline), marks_(outline, {'`', '~'}) {
    OutlineSearch backticks(outline_, std::array{'`'});
    for (Run run = run_at(backticks.find(0)); run.size > 0; run = run_at(backticks.find(run.end()))) {
      backtick_runs_[run.size].push_back(run.begin);
    }
  }

  std::vector<Run> run() && {
    size_t prose = 0;  // start of the text after the last fenced block or code span
    for (Run open = next_run(0); open.size > 0; open = next_run(std::max(prose, open.end()))) {
      const std::optional<Run> close = opens_fence(open) ? closing_fence(open) : closing_backticks(open);
      if (!close) continue;
      find_bold(prose, open.begin);
      delimiters_.push_back(open);
      delimiters_.push_back(*close);
      prose = close->end();
    }
    find_bold(prose, text_.size());
    return std::move(delimiters_);
  }

 private:
  static constexpr size_t kMinFenceSize = 3;
  static constexpr size_t kMaxFenceIndent = 3;

  // For npos, returns an empty run at the end of the text.
  Run run_at(size_t begin) const {
    begin = std::min(begin, text_.size());
    return {begin, skip(text_, begin, [&](char32_t c) { return c == text_[begin]; }) - begin};
  }

  // Returns the next run of backticks or tildes; an empty one at the end of the text. `from` must never decrease.
  Run next_run(size_t from) { return run_at(marks_.find(from)); }

  bool starts_line(Run run) const {
    size_t i = run.begin;
    while (i > 0 && text_[i - 1] == ' ' && run.begin - i < kMaxFenceIndent) --i;
    return i == 0 || text_[i - 1] == '\n';
  }
  bool ends_line(size_t i) const { return i == text_.size() || text_[i] == '\n'; }

  // As in CommonMark, backticks open a fenced block only if the rest of the line has no backtick. Otherwise they may
  // open a code span, as in ```abc```.
  bool opens_fence(Run run) const {
    if (run.size < kMinFenceSize || !starts_line(run)) return false;
    if (text_[run.begin] == '~') return true;
    return ends_line(skip(text_, run.end(), [](char32_t c) { return c != '`' && c != '\n'; }));
  }

  // A block that is not closed extends to the end of the text.
  Run closing_fence(Run open) {
    Run run = next_run(open.end());
    for (; run.size > 0; run = next_run(run.end())) {
      if (text_[run.begin] != text_[open.begin] || run.size < open.size || !starts_line(run)) continue;
      if (ends_line(skip(text_, run.end(), [](char32_t c) { return is_blank(c) || c == '\r'; }))) break;
    }
    return run;
  }

  // A code span ends at the next run of exactly as many backticks, which may be on a later line.
  std::optional<Run> closing_backticks(Run open) const {
    if (text_[open.begin] != '`') return std::nullopt;
    const std::vector<size_t>& same_size = backtick_runs_.at(open.size);
    const auto next = std::ranges::upper_bound(same_size, open.begin);
    if (next == same_size.end()) return std::nullopt;
    return Run{*next, open.size};
  }

  // Finds the "**" pairs in [begin, end), a range without fenced blocks and code spans. The rules are:
  // - The opening "**" starts the range, or follows white space or one of "(:=>". So "ab**cd**" is left unchanged.
  // - The bold text is on one line. Its first and last characters (is_edge) are neither '*' nor white space.
  // - The closing "**" is the first one that leaves at least two characters of bold text. Only if the line has none,
  //   the bold text may be a single character. So, as in upstream, the bold text of "**a** **b**" is "a** **b".
  void find_bold(size_t begin, size_t end) {
    const std::u32string_view prose = text_.substr(begin, end - begin);
    const auto is_edge = [&](size_t i) { return i < prose.size() && prose[i] != '*' && !is_white_space(prose[i]); };
    const auto closes = [&](size_t i) { return is_edge(i - 1) && prose.substr(i).starts_with(U"**"); };
    const std::string_view outline = outline_.substr(begin, end - begin);
    for (size_t open = outline.find("**"); open != prose.npos; open = outline.find("**", open + 1)) {
      const bool may_open = open == 0 || is_white_space(prose[open - 1]) || is_one_of(prose[open - 1], U"(:=>");
      if (!may_open || !is_edge(open + 2)) continue;
      size_t close = open + 3;  // would close a single character, so the loop skips this offset
      while (close < prose.size() && !is_one_of(prose[close], U"\r\n") && (close == open + 3 || !closes(close))) {
        ++close;
      }
      if (!closes(close) && closes(open + 3)) close = open + 3;
      if (closes(close)) {
        delimiters_.push_back({begin + open, 2});
        delimiters_.push_back({begin + close, 2});
      }
      // If nothing closes, `close` is the end of the line. No later "**" on that line can be closed either, so skipping
      // them keeps the time linear.
      open = close;
    }
  }

  const std::u32string_view text_;
  const std::string_view outline_;
  OutlineSearch<2> marks_;
  std::vector<Run> delimiters_;
  std::map<size_t, std::vector<size_t>> backtick_runs_;  // ascending offsets, by size
};

}  // namespace

std::u32string blank_markdown_delimiters(std::u32string text, std::string_view outline) {
  for (const Run run : DelimiterFinder(text, outline).run()) std::fill_n(&text[run.begin], run.size, U' ');
  return text;
}

}  // namespace ragfs::openviking

#include "openviking/privacy/markdown_delimiters.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "openviking/privacy/privacy_names.h"

namespace ragfs::openviking {
namespace {

class DelimiterBlanker {
 public:
  explicit DelimiterBlanker(std::u32string_view text) : text_(text), out_(text) {
    for (Run run = next_run(0); run.size > 0; run = next_run(run.end())) {
      if (text_[run.begin] == '`') backtick_runs_[run.size].push_back(run.begin);
    }
  }

  std::u32string run() && {
    size_t prose = 0;  // start of the text after the last fenced block or code span
    for (Run open = next_run(0); open.size > 0; open = next_run(std::max(prose, open.end()))) {
      const std::optional<Run> close = opens_fence(open) ? closing_fence(open) : closing_backticks(open);
      if (!close) continue;
      blank_bold(prose, open.begin);
      blank(open);
      blank(*close);
      prose = close->end();
    }
    blank_bold(prose, text_.size());
    return std::move(out_);
  }

 private:
  static constexpr size_t kMinFenceSize = 3;
  static constexpr size_t kMaxFenceIndent = 3;

  // Consecutive equal characters.
  struct Run {
    size_t begin = 0;
    size_t size = 0;
    size_t end() const { return begin + size; }
  };

  void blank(Run run) { out_.replace(run.begin, run.size, run.size, U' '); }

  // Returns the next run of backticks or tildes; an empty one at the end of the text.
  Run next_run(size_t from) const {
    const size_t begin = skip(text_, from, [](char32_t c) { return c != '`' && c != '~'; });
    return {begin, skip(text_, begin, [&](char32_t c) { return c == text_[begin]; }) - begin};
  }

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
  Run closing_fence(Run open) const {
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

  // Blanks the "**" pairs in [begin, end), a range without fenced blocks and code spans. The rules are:
  // - The opening "**" starts the range, or follows white space or one of "(:=>". So "ab**cd**" is left unchanged.
  // - The bold text is on one line. Its first and last characters (is_edge) are neither '*' nor white space.
  // - The closing "**" is the first one that leaves at least two characters of bold text. Only if the line has none,
  //   the bold text may be a single character. So, as in upstream, the bold text of "**a** **b**" is "a** **b".
  void blank_bold(size_t begin, size_t end) {
    const std::u32string_view prose = text_.substr(begin, end - begin);
    const auto is_edge = [&](size_t i) { return i < prose.size() && prose[i] != '*' && !is_white_space(prose[i]); };
    const auto closes = [&](size_t i) { return is_edge(i - 1) && prose.substr(i).starts_with(U"**"); };
    for (size_t open = prose.find(U"**"); open != prose.npos; open = prose.find(U"**", open + 1)) {
      const bool may_open = open == 0 || is_white_space(prose[open - 1]) || is_one_of(prose[open - 1], U"(:=>");
      if (!may_open || !is_edge(open + 2)) continue;
      size_t close = open + 3;  // would close a single character, so the loop skips this offset
      while (close < prose.size() && !is_one_of(prose[close], U"\r\n") && (close == open + 3 || !closes(close))) {
        ++close;
      }
      if (!closes(close) && closes(open + 3)) close = open + 3;
      if (closes(close)) {
        blank({begin + open, 2});
        blank({begin + close, 2});
      }
      // If nothing closes, `close` is the end of the line. No later "**" on that line can be closed either, so skipping
      // them keeps the time linear.
      open = close;
    }
  }

  const std::u32string_view text_;
  std::u32string out_;
  std::map<size_t, std::vector<size_t>> backtick_runs_;  // ascending offsets, by size
};

}  // namespace

std::u32string blank_markdown_delimiters(std::u32string_view text) { return DelimiterBlanker(text).run(); }

}  // namespace ragfs::openviking

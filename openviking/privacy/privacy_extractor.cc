#include "openviking/privacy/privacy_extractor.h"

#include <array>
#include <map>
#include <utility>

#include "openviking/privacy/privacy_names.h"

namespace ragfs::openviking {
namespace {

using Text = std::u32string_view;

struct Range {
  size_t begin = 0;
  size_t end = 0;
  bool quoted = false;
};

bool is_one_of(char32_t c, Text set) { return set.find(c) != Text::npos; }
// Characters of an HTTP bearer token.
bool is_token(char32_t c) { return is_ascii_letter(c) || is_digit(c) || is_one_of(c, U"._~+/=*-"); }
// Characters that end an unquoted value in a configuration file and on a command line, respectively.
bool ends_value(char32_t c) { return is_space(c) || is_one_of(c, U"\"',;<>[]{}\uff0c"); }
bool ends_word(char32_t c) { return is_space(c) || is_one_of(c, U"&();<>|"); }

char32_t char_at(Text text, size_t i) { return i < text.size() ? text[i] : U'\0'; }

bool is_word_start(Text text, size_t i) { return i == 0 || !(is_word(text[i - 1]) || text[i - 1] == '-'); }

template <typename Predicate>
size_t skip(Text text, size_t i, const Predicate& predicate) {
  while (i < text.size() && predicate(text[i])) ++i;
  return i;
}

// Whether `word` (lower-case ASCII) occurs at `i`, ignoring case.
bool has_word(Text text, size_t i, Text word) {
  if (text.size() - i < word.size()) return false;
  for (size_t n = 0; n < word.size(); ++n) {
    const char32_t c = text[i + n];
    if ((c >= 'A' && c <= 'Z' ? c + ('a' - 'A') : c) != word[n]) return false;
  }
  return true;
}

// Returns the end of an OpenViking secret reference, {{ov_privacy:...}}, that starts at `i`; otherwise `i`.
size_t skip_reference(Text text, size_t i) {
  if (!text.substr(i).starts_with(U"{{")) return i;
  size_t end = skip(text, i + 2, is_blank);
  if (!text.substr(end).starts_with(U"ov_privacy:")) return i;
  end = skip(text, end, [](char32_t c) { return c != '}' && !is_space(c); });
  end = skip(text, end, is_blank);
  return text.substr(end).starts_with(U"}}") ? end + 2 : i;
}

// Whether `value` is empty, a YAML block indicator, or a placeholder such as <name>, $NAME or ${NAME}.
bool is_placeholder(Text value) {
  if (value.empty() || value == U"|" || value == U">" || skip_reference(value, 0) == value.size()) return true;
  if (value.size() < 2) return false;
  if (value[0] == '<')
    return value.size() > 2 && value.find_first_of(U"<>", 1) == value.size() - 1 && value.back() == '>';
  if (value[0] != '$') return false;
  if (value[1] == '{') return value.size() > 3 && value.find('}') == value.size() - 1;
  return (is_ascii_letter(value[1]) || value[1] == '_') && skip(value, 1, is_word) == value.size();
}

// Replaces the Markdown delimiters of `code` and **bold** with spaces. Offsets are preserved.
std::u32string strip_markdown(Text text) {
  std::u32string out(text);
  const auto blank = [&](size_t from, size_t size) {
    std::fill_n(out.begin() + static_cast<ptrdiff_t>(from), size, U' ');
  };
  const auto is_tick = [](char32_t c) { return c == '`'; };
  std::vector<std::pair<size_t, size_t>> runs;  // runs of backticks: offset and length
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '`') continue;
    const size_t end = skip(text, i, is_tick);
    runs.emplace_back(i, end - i);
    i = end;
  }
  std::map<size_t, size_t> nearest;             // run length -> offset of the next run of that length
  std::vector<size_t> closing(runs.size(), 0);  // per run: offset of the run that closes it; 0 = none
  for (size_t i = runs.size(); i-- > 0;) {
    const auto [known, is_new] = nearest.try_emplace(runs[i].second, runs[i].first);
    if (!is_new) closing[i] = std::exchange(known->second, runs[i].first);
  }
  size_t run = 0;
  for (size_t i = 0; i < text.size();) {
    while (run < runs.size() && runs[run].first < i) ++run;
    if (run < runs.size() && runs[run].first == i) {
      const size_t ticks = runs[run].second;
      if (closing[run] != 0) {
        blank(i, ticks);
        blank(closing[run], ticks);
        i = closing[run];
      }
      i += ticks;
      continue;
    }
    const bool opens = text.substr(i).starts_with(U"**") && (i == 0 || (!is_word(text[i - 1]) && text[i - 1] != '*')) &&
                       i + 2 < text.size() && !is_space(text[i + 2]);
    const size_t end = opens ? skip(text, i + 2, [](char32_t c) { return c != '*' && c != '\n'; }) : 0;
    if (opens && end > i + 2 && text.substr(end).starts_with(U"**") && !is_space(text[end - 1])) {
      blank(i, 2);
      blank(end, 2);
      i = end + 2;
    } else {
      ++i;
    }
  }
  return out;
}

class CredentialFinder {
 public:
  explicit CredentialFinder(Text text) : input_(text), stripped_(strip_markdown(text)), text_(stripped_) {}

  ClientResult<std::vector<PrivacySpan>> run() {
    find_assignments();
    find_options();
    find_logins();
    find_tokens();
    find_bearers();
    return merged();
  }

 private:
  struct Match {
    Range range;
    int rank;  // of matches with equal ranges, the lowest rank determines the kind
    std::u32string kind;
  };

  void add(Range range, int rank, std::u32string kind) { matches_.push_back({range, rank, std::move(kind)}); }

  // Skips an authorization scheme ("Bearer ", "Basic ") at `i`, if there is one.
  size_t skip_scheme(size_t i) const {
    for (const Text scheme : {Text(U"bearer"), Text(U"basic")}) {
      if (has_word(text_, i, scheme) && is_blank(char_at(text_, i + scheme.size())))
        return skip(text_, i + scheme.size(), is_blank);
    }
    return i;
  }

  // Returns the range of the setting's value at `i`; empty if there is none.
  Range value_at(size_t i) const {
    const char32_t quote = char_at(text_, i);
    Range value{i, i};
    if (quote == '"' || quote == '\'') {
      size_t end = i + 1;
      while (end < text_.size() && text_[end] != quote) end += text_[end] == '\\' ? 2 : 1;
      value = {i + 1, std::min(end, text_.size())};
    } else {
      if (text_.substr(i).starts_with(U"${")) {
        const size_t end = skip(text_, i + 2, [](char32_t c) { return !ends_value(c); });
        if (end > i + 2 && char_at(text_, end) == '}') return value;
      }
      while (value.end < text_.size()) {
        const size_t in_brackets =
            text_[value.end] == '[' ? skip(text_, value.end + 1, [](char32_t c) { return !ends_value(c); }) : 0;
        if (in_brackets > value.end + 1 && char_at(text_, in_brackets) == ']') {
          value.end = in_brackets + 1;
        } else if (!ends_value(text_[value.end])) {
          ++value.end;
        } else {
          break;
        }
      }
    }
    return is_placeholder(text_.substr(value.begin, value.end - value.begin)) ? Range{i, i} : value;
  }

  size_t name_end(size_t i) const {
    return skip(text_, i, [](char32_t c) { return is_ascii_letter(c) || is_digit(c) || c == '_' || c == '-'; });
  }

  // `i` is the end of a name. Skips a separator such as `"]: ` and returns the offset of the value, or 0 if none
  // follows.
  size_t skip_separator(size_t i) const {
    if (char_at(text_, i) == '"' || char_at(text_, i) == '\'') ++i;
    if (char_at(text_, i) == ']') ++i;
    i = skip(text_, i, is_blank);
    if (!is_one_of(char_at(text_, i), U":=\uff1a") || i >= text_.size()) return 0;
    return skip(text_, i + 1, is_blank);
  }

  // api_key: value, "password" = "value", config['token'] = 'value'
  void find_assignments() {
    for (size_t i = 0; i < text_.size();) {
      if (!(is_ascii_letter(text_[i]) || text_[i] == '_') || !is_word_start(text_, i)) {
        ++i;
        continue;
      }
      size_t end = 0;
      size_t value_start = 0;
      for (const Text two_words : {Text(U"api key"), Text(U"secret key")}) {
        if (!has_word(text_, i, two_words) || value_start != 0) continue;
        end = i + two_words.size();
        value_start = skip_separator(end);
      }
      if (value_start == 0) {
        end = name_end(i);
        value_start = skip_separator(end);
      }
      const Text name = text_.substr(i, end - i);
      i = end;
      if (value_start == 0 || !is_sensitive_name(name)) continue;
      Range value = value_at(value_start);
      if (value.end > value.begin && is_authorization(name)) {
        const size_t after_scheme = skip_scheme(value.begin);
        if (after_scheme != value.begin) value = value_at(after_scheme);
      }
      if (value.end == value.begin) continue;
      add(value, 0, to_snake_case(name));
      i = std::max(value.end, end);
    }
  }

  size_t skip_gap(size_t i) const {
    for (;;) {
      if (is_blank(char_at(text_, i))) {
        ++i;
      } else if (text_.substr(i).starts_with(U"\\\n")) {
        i += 2;
      } else if (text_.substr(i).starts_with(U"\\\r\n")) {
        i += 3;
      } else {
        return i;
      }
    }
  }

  // `i` is the end of an option. Returns the offset of its argument, or 0 if none follows.
  size_t argument_at(size_t i) const {
    const size_t gap = skip_gap(i);
    if (char_at(text_, gap) == '=') return skip_gap(gap + 1);
    return is_blank(char_at(text_, i)) ? gap : 0;
  }

  // Returns the shell word at `begin`. If the whole word is quoted, the range excludes the quotes.
  Range word_at(size_t begin) const {
    size_t i = begin;
    size_t first_quoted_end = 0;
    while (i < text_.size() && !ends_word(text_[i])) {
      const char32_t c = text_[i];
      if (c == '\\' && !is_one_of(char_at(text_, i + 1), U"\"'")) {
        i += 2;
      } else if (c == '"' || c == '\'') {
        const size_t opened = i++;
        while (i < text_.size() && text_[i] != c) i += text_[i] == '\\' && c == '"' ? 2 : 1;
        const bool closed = i < text_.size();
        ++i;
        if (opened == begin && closed) first_quoted_end = i;
      } else {
        ++i;
      }
    }
    i = std::min(i, text_.size());
    return first_quoted_end == i && i != begin ? Range{begin + 1, i - 1, true} : Range{begin, i, false};
  }

  // --api-key value
  void find_options() {
    for (size_t i = text_.find(U"--"); i != Text::npos; i = text_.find(U"--", i)) {
      const char32_t first = char_at(text_, i + 2);
      if (!is_word_start(text_, i) || !(is_ascii_letter(first) || first == '_')) {
        ++i;
        continue;
      }
      const size_t end = name_end(i + 2);
      Text name = text_.substr(i + 2, end - i - 2);
      i = end;
      if (name == U"oauth2-bearer") name = U"access_token";
      const size_t argument = argument_at(end);
      if (argument == 0 || !is_sensitive_name(name)) continue;
      Range word = word_at(argument);
      if (!word.quoted && text_.substr(argument).starts_with(U"--")) continue;
      i = std::max(end, word.end);
      if (word.quoted && is_authorization(name)) word.begin = std::min(skip_scheme(word.begin), word.end);
      if (!is_placeholder(text_.substr(word.begin, word.end - word.begin))) add(word, 0, to_snake_case(name));
    }
  }

  // curl -u user:password
  void find_logins() {
    for (size_t i = text_.find('-'); i != Text::npos; i = text_.find('-', i)) {
      const size_t option = i++;
      if (!is_word_start(text_, option)) continue;
      const Text rest = text_.substr(option);
      size_t argument = 0;
      if (rest.starts_with(U"-u") || rest.starts_with(U"-U")) argument = skip_gap(option + 2);
      for (const Text name : {Text(U"--user"), Text(U"--proxy-user")}) {
        if (rest.starts_with(name)) argument = argument_at(option + name.size());
      }
      if (argument == 0 || char_at(text_, argument) == '=' || text_.substr(argument).starts_with(U"--")) continue;
      const Range word = word_at(argument);
      i = std::max(i, word.end);
      if (text_.substr(word.begin, word.end - word.begin).find(':') != Text::npos) add(word, 0, U"credential");
    }
  }

  // Tokens with a well-known prefix, and AWS key IDs (AKIA, ASIA). "sagA" holds the first letters of all prefixes.
  void find_tokens() {
    constexpr std::array<Text, 11> kPrefixes = {U"sk-",  U"ak-",  U"ark-", U"AKLT", U"AKTP",       U"ghp_",
                                                U"gho_", U"ghu_", U"ghs_", U"ghr_", U"github_pat_"};
    constexpr size_t kMinTokenLength = 16;
    for (size_t i = 0; i < text_.size(); ++i) {
      if (!is_one_of(text_[i], U"sagA") || !is_word_start(text_, i)) continue;
      const Text rest = text_.substr(i);
      size_t end = 0;
      for (const Text prefix : kPrefixes) {
        if (!rest.starts_with(prefix)) continue;
        const size_t token_end = skip(text_, i + prefix.size(), is_token);
        if (token_end - i - prefix.size() >= kMinTokenLength) end = token_end;
      }
      if (rest.starts_with(U"AKIA") || rest.starts_with(U"ASIA")) {
        const size_t id_end = skip(text_, i + 4, [](char32_t c) { return is_digit(c) || (c >= 'A' && c <= 'Z'); });
        const char32_t next = char_at(text_, id_end);
        if (id_end == i + 4 + kMinTokenLength && (next == '*' || !is_token(next))) end = id_end;
      }
      if (end == 0) continue;
      add({i, end}, 1, U"credential");
      i = end - 1;
    }
  }

  void find_bearers() {
    constexpr Text kBearer = U"bearer";
    for (size_t i = 0; i < text_.size(); ++i) {
      if (!is_one_of(text_[i], U"bB") || !has_word(text_, i, kBearer) || (i > 0 && is_word(text_[i - 1]))) continue;
      const size_t begin = skip(text_, i + kBearer.size(), is_blank);
      const size_t end = skip(text_, begin, is_token);
      if (begin == i + kBearer.size() || end == begin) continue;
      add({begin, end}, 2, U"authorization");
      i = end - 1;
    }
  }

  // Sorts the matches by offset and merges overlapping ones. A merged span has the kind of its first match.
  ClientResult<std::vector<PrivacySpan>> merged() {
    std::ranges::stable_sort(matches_, [](const Match& a, const Match& b) {
      if (a.range.begin != b.range.begin) return a.range.begin < b.range.begin;
      return a.range.end != b.range.end ? a.range.end > b.range.end : a.rank < b.rank;
    });
    std::vector<Range> references;  // OpenViking's secret references in the input
    for (size_t i = input_.find(U'{'); i != Text::npos; i = input_.find(U'{', i + 1)) {
      const size_t end = skip_reference(input_, i);
      if (end == i) continue;
      references.push_back({i, end});
      i = end - 1;
    }
    std::vector<PrivacySpan> out;
    for (Match& match : matches_) {
      const auto next = std::ranges::upper_bound(references, match.range.begin, {}, &Range::end);
      if (next != references.end() && next->begin <= match.range.begin && match.range.end <= next->end) continue;
      if (!out.empty() && match.range.begin < out.back().end) {
        out.back().end = std::max(out.back().end, match.range.end);
      } else {
        out.push_back({match.range.begin, match.range.end, std::move(match.kind)});
      }
    }
    if (out.size() > kMaxPrivacyMatches) return fail_with("ValueError", "Privacy extraction match limit exceeded");
    return out;
  }

  const Text input_;
  const std::u32string stripped_;
  const Text text_;
  std::vector<Match> matches_;
};

}  // namespace

ClientResult<std::vector<PrivacySpan>> extract_credentials(Text text, std::optional<Text> field) {
  if (text.size() > kMaxPrivacyCharacters) return fail_with("ValueError", "Privacy extraction text limit exceeded");
  if (text.empty()) return std::vector<PrivacySpan>();
  if (field && is_sensitive_name(*field)) return std::vector<PrivacySpan>{{0, text.size(), to_snake_case(*field)}};
  return CredentialFinder(text).run();
}

}  // namespace ragfs::openviking

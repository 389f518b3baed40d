#include "openviking/privacy/privacy_extractor.h"

#include <array>
#include <utility>

#include "openviking/privacy/ascii_outline.h"
#include "openviking/privacy/markdown_delimiters.h"
#include "openviking/privacy/privacy_names.h"
#include "openviking/privacy/privacy_references.h"

namespace ragfs::openviking {
namespace {

using Text = std::u32string_view;

struct Range {
  size_t begin = 0;
  size_t end = 0;
};

// A value without its quotes, and the offset at which the search continues.
struct Value {
  Range range;
  size_t next = 0;
};

// Characters of an HTTP bearer token.
bool is_token(char32_t c) { return is_ascii_letter(c) || is_digit(c) || is_one_of(c, U"._~+/=*-"); }
// Characters that end an unquoted value in a configuration file and on a command line, respectively.
// U+FF0C and U+FF1B are the full-width comma and semicolon of Chinese text.
bool ends_value(char32_t c) { return is_space(c) || is_one_of(c, U"\"',;<>[]{}\uff0c\uff1b"); }
bool ends_word(char32_t c) { return is_space(c) || is_one_of(c, U"&();<>|"); }

char32_t char_at(Text text, size_t i) { return i < text.size() ? text[i] : U'\0'; }

bool is_word_start(Text text, size_t i) { return i == 0 || !(is_word(text[i - 1]) || text[i - 1] == '-'); }

// Case folding for ASCII words. The Kelvin sign and the long s are the only other characters that fold to ASCII.
char32_t fold(char32_t c) {
  if (c >= 'A' && c <= 'Z') return c + ('a' - 'A');
  if (c == U'\u212a') return 'k';
  if (c == U'\u017f') return 's';
  return c;
}

bool is_name_start(char32_t c) { return is_ascii_letter(c) || c == '_'; }
bool is_name_part(char32_t c) { return is_name_start(c) || is_digit(c) || c == '-'; }

// Whether `word` (lower-case ASCII) occurs at `i`, ignoring case.
bool has_word(Text text, size_t i, Text word) {
  return std::ranges::equal(text.substr(i, word.size()), word, {}, fold);
}

// Skips an authorization scheme ("Bearer ", "Basic ") at `i`, if there is one.
size_t skip_scheme(Text text, size_t i) {
  for (const Text scheme : {Text(U"bearer"), Text(U"basic")}) {
    if (has_word(text, i, scheme) && is_blank(char_at(text, i + scheme.size()))) {
      return skip(text, i + scheme.size(), is_blank);
    }
  }
  return i;
}

// Skips ${NAME} at `i`, if it is there.
size_t skip_variable(Text text, size_t i) {
  if (!text.substr(i).starts_with(U"${")) return i;
  const size_t end = skip(text, i + 2, [](char32_t c) { return !is_space(c) && c != '{' && c != '}'; });
  return end > i + 2 && char_at(text, end) == '}' ? end + 1 : i;
}

// Skips characters that satisfy `predicate`, and bracketed words such as [REDACTED].
template <typename Predicate>
size_t skip_with_brackets(Text text, size_t i, const Predicate& predicate) {
  const auto fits_in_brackets = [](char32_t c) { return !is_white_space(c) && !is_one_of(c, U"\"',;[]"); };
  while (true) {
    i = skip(text, i, predicate);
    if (char_at(text, i) != '[') return i;
    const size_t close = skip(text, i + 1, fits_in_brackets);
    if (close == i + 1 || char_at(text, close) != ']') return i;
    i = close + 1;
  }
}

// Whether `value` is empty, or stands for a secret: a reference ({{ov_privacy:...}}), <name>, $NAME or ${NAME}.
bool is_placeholder(Text value) {
  if (References::size_at_start(value) == value.size() || skip_variable(value, 0) == value.size()) return true;
  if (value[0] == '<') {
    return value.size() > 2 && value.find_first_of(U"<>", 1) == value.size() - 1 && value.back() == '>';
  }
  return value[0] == '$' && is_name_start(char_at(value, 1)) && skip(value, 1, is_word) == value.size();
}

class CredentialFinder {
 public:
  explicit CredentialFinder(std::u32string text)
      : outline_(outline_of(text)),
        references_(outline_),
        blanked_(blank_markdown_delimiters(std::move(text), outline_)),
        text_(blanked_) {}

  ClientResult<std::vector<PrivacySpan>> run() {
    find_assignments();
    find_options();
    find_tokens();
    find_bearers();
    return merged();
  }

 private:
  struct Match {
    Range range;
    std::u32string kind;
  };

  Text slice(Range range) const { return text_.substr(range.begin, range.end - range.begin); }

  void add(Range range, std::u32string kind) {
    const Text value = slice(range);
    const bool is_yaml_block_indicator = value == U"|" || value == U">";
    if (is_yaml_block_indicator || is_placeholder(value) || references_.contain(range.begin, range.end)) return;
    matches_.push_back({range, std::move(kind)});
  }

  // Skips the character or escape sequence at `i`. JSON doubles the shell's backslashes, so there four are a literal
  // backslash, and fewer escape the next character. The result may exceed the size of the text.
  size_t skip_character(size_t i, bool in_json) const {
    if (in_json && text_.substr(i).starts_with(UR"(\\\\)")) return i + 4;
    if (in_json) return skip(text_, i, [](char32_t c) { return c == '\\'; }) + 1;
    return i + (char_at(text_, i) == '\\' ? 2 : 1);
  }

  // Returns the offset of `quote` from `i` on, or the size of the text. With `escapes`, a backslash hides a character.
  size_t find_closing(Text quote, size_t i, bool escapes, bool in_json = false) const {
    while (i < text_.size() && !text_.substr(i).starts_with(quote)) i = escapes ? skip_character(i, in_json) : i + 1;
    return std::min(i, text_.size());
  }

  // Returns the setting's value at `i`; it is empty if there is none.
  Value value_at(size_t i) const {
    if (is_one_of(char_at(text_, i), U"\"'")) {
      const size_t end = find_closing(text_.substr(i, 1), i + 1, /*escapes=*/true);
      return {{i + 1, end}, end};
    }
    size_t end = skip_variable(text_, i);
    if (end == i) end = skip_with_brackets(text_, i, [](char32_t c) { return !ends_value(c); });
    return {{i, end}, end};
  }

  // Returns the name in front of the separator (':' or '=') at `separator`, as in `name"] :`. The name starts a word,
  // and not before `from`. The range is empty if there is no such name.
  Range name_before(size_t separator, size_t from) const {
    size_t end = skip_back(text_, separator, from, is_blank);
    if (end > from && text_[end - 1] == ']') --end;
    if (end > from && (text_[end - 1] == '"' || text_[end - 1] == '\'')) --end;
    const size_t begin = skip_back(text_, end, from, [](char32_t c) { return is_name_part(fold(c)); });
    if (begin == end || !is_name_start(fold(text_[begin])) || !is_word_start(text_, begin)) return {};
    for (const Text two_words : {Text(U"api key"), Text(U"secret key")}) {
      if (end - from < two_words.size()) continue;
      const size_t first = end - two_words.size();
      if (has_word(text_, first, two_words) && is_word_start(text_, first)) return {first, end};
    }
    return {begin, end};
  }

  // api_key: value, "password" = "value", config['token'] = 'value'
  void find_assignments() {
    OutlineSearch separators(outline_, std::array{':', '=', kOutlinedFullWidthColon});
    for (size_t from = 0, i = separators.find(0); i != Text::npos; i = separators.find(from)) {
      const Text name = slice(name_before(i, from));
      from = i + 1;
      if (name.empty() || !is_sensitive_name(name)) continue;
      Value value = value_at(skip(text_, i + 1, is_blank));
      const size_t after_scheme = skip_scheme(text_, value.range.begin);
      if (after_scheme != value.range.begin && is_authorization(name)) value = value_at(after_scheme);
      add(value.range, to_snake_case(name));
      from = value.next;
    }
  }

  // Skips the blanks and line continuations (backslash, newline) between two shell words.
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

  // Returns the shell word at `begin`. If the whole word is quoted, its range excludes the quotes.
  Value word_at(size_t begin) const {
    // In a command inside a JSON string, double quotes are escaped, and a bare one ends the command.
    const bool in_json = text_.substr(begin).starts_with(U"\\\"");
    const Text double_quote = in_json ? U"\\\"" : U"\"";
    std::optional<Value> first_quoted;
    size_t i = begin;
    while (i < text_.size() && !ends_word(text_[i]) && !(in_json && text_[i] == '"')) {
      const Text quote = text_[i] == '\'' ? Text(U"'") : double_quote;
      if (!text_.substr(i).starts_with(quote)) {
        i = skip_character(i, in_json);
        continue;
      }
      const size_t close = find_closing(quote, i + quote.size(), /*escapes=*/quote == double_quote, in_json);
      if (i == begin && close < text_.size()) first_quoted = Value{{i + quote.size(), close}, close + quote.size()};
      i = close + quote.size();
    }
    i = std::min(i, text_.size());
    return first_quoted && first_quoted->next == i ? *first_quoted : Value{{begin, i}, i};
  }

  struct Option {
    std::u32string kind;
    size_t argument = 0;    // offset
    bool is_login = false;  // the argument is a secret only in the form user:password
  };

  // Returns the option at `i` if its argument may be a secret.
  std::optional<Option> option_at(size_t i) const {
    if (is_one_of(char_at(text_, i + 1), U"uU") && char_at(text_, i + 2) != '=') {
      return Option{U"credential", skip_gap(i + 2), true};
    }
    if (char_at(text_, i + 1) != '-' || !is_name_start(char_at(text_, i + 2))) return std::nullopt;
    const size_t end = skip(text_, i + 2, is_name_part);
    const size_t after_blanks = skip(text_, end, is_blank);
    const bool has_equals = char_at(text_, after_blanks) == '=';
    if (!has_equals && after_blanks == end) return std::nullopt;
    const size_t argument = skip_gap(has_equals ? after_blanks + 1 : end);
    const Text name = slice({i + 2, end});
    const std::u32string plain = without_separators(name);
    if (plain == U"user" || plain == U"proxyuser") return Option{U"credential", argument, true};
    if (plain == U"oauth2bearer") return Option{U"access_token", argument};
    if (is_sensitive_name(name)) return Option{to_snake_case(name), argument};
    return std::nullopt;
  }

  // --api-key value, curl -u user:password
  void find_options() {
    // A login without a password is searched for further options. The budget keeps the total time linear.
    size_t rescan_budget = kMaxPrivacyCharacters;
    for (size_t i = outline_.find('-'); i != Text::npos; i = outline_.find('-', i)) {
      std::optional<Option> option = is_word_start(text_, i) ? option_at(i) : std::nullopt;
      ++i;
      if (!option || text_.substr(option->argument).starts_with(U"--")) continue;
      auto [range, next] = word_at(option->argument);
      if (option->is_login && !slice(range).contains(':')) {
        rescan_budget -= std::min(rescan_budget, next - i);
        if (rescan_budget == 0) i = next;
        continue;
      }
      i = next;
      if (is_authorization(option->kind)) range.begin += skip_scheme(slice(range), 0);
      add(range, std::move(option->kind));
    }
  }

  // Returns the end of the token with a well-known prefix, or of the AWS key ID (AKIA, ASIA), that starts at `i`.
  // Returns 0 if there is none. "sagA" holds the first letters of all prefixes.
  size_t token_end_at(size_t i) const {
    static constexpr std::array<Text, 11> kPrefixes = {U"sk-",  U"ak-",  U"ark-", U"AKLT", U"AKTP",       U"ghp_",
                                                       U"gho_", U"ghu_", U"ghs_", U"ghr_", U"github_pat_"};
    constexpr size_t kMinTokenLength = 16;
    if (!is_one_of(text_[i], U"sagA") || !is_word_start(text_, i)) return 0;
    const std::string_view rest = std::string_view(outline_).substr(i);
    if (rest.starts_with("AKIA") || rest.starts_with("ASIA")) {
      const size_t end = skip(text_, i + 4, [](char32_t c) { return is_digit(c) || (c >= 'A' && c <= 'Z'); });
      const char32_t next = char_at(text_, end);
      // A key ID has exactly 16 characters after its prefix. Of the token characters, only '*' may follow it.
      return end == i + 4 + kMinTokenLength && (next == '*' || !is_token(next)) ? end : 0;
    }
    for (const Text prefix : kPrefixes) {
      if (!text_.substr(i).starts_with(prefix)) continue;
      const size_t end = skip(text_, i + prefix.size(), is_token);
      return end - i - prefix.size() >= kMinTokenLength ? end : 0;
    }
    return 0;
  }

  // Each prefix has one of the searched characters, and only lower-case letters in front of it.
  void find_tokens() {
    OutlineSearch marks(outline_, std::array{'-', '_', 'A'});
    for (size_t from = 0, i = marks.find(0); i != Text::npos; i = marks.find(from)) {
      const size_t begin = skip_back(text_, i, from, [](char32_t c) { return c >= 'a' && c <= 'z'; });
      const size_t end = token_end_at(begin);
      if (end != 0) add({begin, end}, U"credential");
      from = std::max(end, i + 1);
    }
  }

  void find_bearers() {
    constexpr Text kBearer = U"bearer";
    OutlineSearch initials(outline_, std::array{'b', 'B'});
    for (size_t i = initials.find(0); i != Text::npos; i = initials.find(i + 1)) {
      if (!has_word(text_, i, kBearer) || (i > 0 && is_word(text_[i - 1]))) continue;
      const size_t begin = skip(text_, i + kBearer.size(), is_blank);
      if (begin == i + kBearer.size()) continue;
      const size_t end = skip_with_brackets(text_, begin, [](char32_t c) { return is_token(fold(c)); });
      if (end == begin) continue;
      add({begin, end}, U"authorization");
      i = end - 1;
    }
  }

  // Sorts the matches by offset and merges overlapping ones. A merged span has the kind of its first match.
  ClientResult<std::vector<PrivacySpan>> merged() {
    std::ranges::stable_sort(matches_, {}, [](const Match& match) { return match.range.begin; });
    std::vector<PrivacySpan> out;
    for (Match& match : matches_) {
      if (!out.empty() && match.range.begin < out.back().end) {
        out.back().end = std::max(out.back().end, match.range.end);
      } else {
        out.push_back({match.range.begin, match.range.end, std::move(match.kind)});
      }
    }
    if (out.size() > kMaxPrivacyMatches) return fail_with("ValueError", "Privacy extraction match limit exceeded");
    return out;
  }

  const std::string outline_;  // of the input
  const References references_;
  const std::u32string blanked_;  // the input with Markdown delimiters replaced by spaces; offsets are unchanged
  const Text text_;               // a view of `blanked_`
  std::vector<Match> matches_;
};

}  // namespace

ClientResult<std::vector<PrivacySpan>> extract_credentials(std::u32string text, std::optional<Text> field) {
  if (text.size() > kMaxPrivacyCharacters) return fail_with("ValueError", "Privacy extraction text limit exceeded");
  if (!field || !is_sensitive_name(*field)) return CredentialFinder(std::move(text)).run();
  const size_t begin = is_authorization(*field) ? skip_scheme(text, 0) : 0;
  if (is_placeholder(Text(text).substr(begin))) return std::vector<PrivacySpan>();
  return std::vector<PrivacySpan>{{begin, text.size(), to_snake_case(*field)}};
}

}  // namespace ragfs::openviking

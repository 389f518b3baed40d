#include "ragfs/fs/search/regex_syntax.h"

#include <fmt/format.h>
#include <unicode/uchar.h>

#include <algorithm>
#include <charconv>
#include <map>
#include <string>
#include <unordered_map>
#include <utility>

#include "ragfs/fs/search/regex_classes.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

// A recursive-descent parser. reject() discards the remaining input, so every loop ends after the first error.
class RegexParser {
 public:
  RegexParser(std::string_view pattern, bool case_insensitive) : rest_(pattern) {
    flags_.ignore_case = case_insensitive;
  }

  Result<ParsedRegex> parse() {
    append(parsed_.root, parse_alternatives(0));
    if (!rest_.empty()) reject(R"(unopened group; write \) for a parenthesis)");
    if (!error_.empty()) return invalid_regex(error_);
    return std::move(parsed_);
  }

 private:
  using Kind = RegexNode::Kind;
  using Set = icu::UnicodeSet;

  static constexpr uint32_t kMaxDepth = 250;  // as in Rust
  // Bounds the time and memory for sets. The unit is a range that is copied or a character that is folded.
  static constexpr int64_t kMaxWork = 4'000'000;
  static constexpr int32_t kLookupWork = 4096;
  static constexpr std::string_view kBytesUnsupported = "matching non-ASCII bytes is not supported; remove (?-u)";

  struct Flags {
    bool ignore_case = false;
    bool multi_line = false;
    bool dot_all = false;
    bool crlf = false;
    bool swap_greed = false;  // does not affect which lines match
    bool unicode = true;
    bool verbose = false;
  };
  struct SetHash {
    size_t operator()(const Set& set) const { return static_cast<size_t>(set.hashCode()); }
  };

  void reject(std::string_view reason) {
    if (error_.empty()) error_ = reason;
    rest_ = {};
  }

  void charge(int64_t work) {
    work_ += work;
    if (work_ > kMaxWork) reject(kRegexTooLarge);
  }

  bool consume(std::string_view text) {
    if (!rest_.starts_with(text)) return false;
    rest_.remove_prefix(text.size());
    return true;
  }

  char32_t take() {
    if (!rest_.empty()) return take_code_point(rest_);
    reject("unexpected end of the pattern");
    return 0;
  }

  // Returns the text before `end`, and consumes both.
  std::string_view take_until(std::string_view end) {
    const std::string_view text = rest_.substr(0, rest_.find(end));
    rest_.remove_prefix(text.size());
    if (!consume(end)) reject(fmt::format("missing {}", end));
    return text;
  }

  // Skips white space and comments under the flag x. Returns whether input remains.
  bool skip_space() {
    while (flags_.verbose && !rest_.empty()) {
      std::string_view after = rest_;
      const char32_t next = take_code_point(after);
      if (next != '#' && !u_isUWhiteSpace(static_cast<UChar32>(next))) break;
      rest_ = next == '#' ? after.substr(std::min(after.find('\n'), after.size())) : after;
    }
    return !rest_.empty();
  }

  void append(RegexNode& parent, RegexNode child) {
    if (parent.kind == Kind::sequence && child.kind == Kind::sequence) {
      for (RegexNode& item : child.children) append(parent, std::move(item));
      return;
    }
    parent.height = std::max(parent.height, child.height + 1);
    if (parent.height > kMaxDepth) reject("nested too deeply");
    parent.children.push_back(std::move(child));
  }

  uint32_t index_of(const Set& set) {
    charge(set.getRangeCount());
    if (set.isBogus()) reject(kRegexTooLarge);  // ICU could not allocate memory
    const auto [entry, is_new] = indexes_.try_emplace(set, static_cast<uint32_t>(parsed_.sets.size()));
    if (is_new) parsed_.sets.push_back(set);
    return entry->second;
  }

  RegexNode parse_alternatives(uint32_t depth) {
    if (depth > kMaxDepth) reject("nested too deeply");
    RegexNode node{.kind = Kind::alternatives};
    do {
      RegexNode sequence;
      while (skip_space() && rest_[0] != '|' && rest_[0] != ')') {
        std::optional<RegexNode> item = consume("(") ? parse_group(depth) : parse_atom();
        if (item) append(sequence, parse_repetitions(std::move(*item)));
      }
      append(node, std::move(sequence));
    } while (consume("|"));
    if (node.children.size() == 1) return std::move(node.children[0]);
    return node;
  }

  // Returns nothing for "(?flags)", which applies to the rest of the enclosing group.
  std::optional<RegexNode> parse_group(uint32_t depth) {
    const Flags outer = flags_;
    skip_space();
    if (consume("?=") || consume("?!") || consume("?<=") || consume("?<!")) {
      reject("look-ahead and look-behind are not supported");
    } else if (consume("?P<") || consume("?<")) {
      const std::string_view name = take_until(">");
      if (name.empty() || name.find_first_of("()|\\ ") != std::string_view::npos) reject("invalid group name");
    } else if (consume("?")) {
      parse_flags();
      if (take() == ')') return std::nullopt;
    }
    RegexNode node = parse_alternatives(depth + 1);
    if (!consume(")")) reject(R"(unclosed group; write \( for a parenthesis)");
    flags_ = outer;
    return node;
  }

  void parse_flags() {
    constexpr std::u32string_view kLetters = U"imsRUux";
    bool* const flags[] = {&flags_.ignore_case, &flags_.multi_line, &flags_.dot_all, &flags_.crlf,
                           &flags_.swap_greed,  &flags_.unicode,    &flags_.verbose};
    if (rest_.starts_with(':')) return;
    bool value = true;
    do {
      if (value && consume("-")) value = false;
      const size_t index = kLetters.find(take());
      if (index == std::u32string_view::npos) return reject("unrecognized flag; use i, m, s, R, U, u or x");
      *flags[index] = value;
    } while (!rest_.starts_with(':') && !rest_.starts_with(')'));
  }

  bool at_repetition() { return skip_space() && std::string_view("*+?{").contains(rest_[0]); }

  RegexNode parse_repetitions(RegexNode item) {
    while (at_repetition()) {
      const char32_t op = take();
      RegexNode node{
          .kind = Kind::repetition, .min = op == '+' ? 1U : 0U, .max = op == '?' ? 1 : RegexNode::kUnbounded};
      if (op == '{') {
        node.min = node.max = parse_count();
        if (consume(",")) node.max = skip_space() && rest_[0] == '}' ? RegexNode::kUnbounded : parse_count();
        if (!consume("}")) reject(R"(unclosed repetition count; write \{ for a brace)");
        if (node.min > node.max) reject("the minimum of a repetition exceeds its maximum");
        skip_space();
      }
      consume("?");  // lazy
      append(node, std::move(item));
      item = std::move(node);
    }
    return item;
  }

  uint32_t parse_count() {
    std::string digits;
    while (consume(" ")) continue;
    while (skip_space() && rest_[0] >= '0' && rest_[0] <= '9') digits += static_cast<char>(take());
    while (consume(" ")) continue;
    if (digits.empty()) reject(R"(a repetition count must be a number; write \{ for a brace)");
    int32_t count = 0;
    if (std::from_chars(digits.data(), digits.data() + digits.size(), count).ec != std::errc()) reject(kRegexTooLarge);
    return static_cast<uint32_t>(count);
  }

  RegexNode parse_atom() {
    if (at_repetition()) reject(fmt::format(R"({0} has nothing to repeat; write \{0} for the character)", rest_[0]));
    if (const auto assertion = parse_assertion()) return {.kind = Kind::assertion, .assertion = *assertion};
    std::optional<Set> set = consume("[") ? parse_class(0) : parse_class_escape();
    if (!set && consume(".")) {
      set.emplace(0, kMaxCodePoint);  // a line has no '\n'
      if (flags_.crlf && !flags_.dot_all) set->remove('\r');
    }
    if (set && !flags_.unicode && set->containsSome(0x80, kMaxCodePoint)) reject(kBytesUnsupported);
    if (!set) {
      const UChar32 literal = parse_literal();
      set = fold(Set(literal, literal));
    }
    return {.kind = Kind::character, .set = index_of(*set)};
  }

  std::optional<RegexAssertion> parse_assertion() {
    using enum RegexAssertion;
    static constexpr std::pair<std::string_view, RegexAssertion> kAssertions[] = {{"^", line_start},
                                                                                  {"$", line_end},
                                                                                  {"\\A", line_start},
                                                                                  {"\\z", line_end},
                                                                                  {"\\<", word_start},
                                                                                  {"\\>", word_end},
                                                                                  {"\\b{start}", word_start},
                                                                                  {"\\b{end}", word_end},
                                                                                  {"\\b{start-half}", no_word_before},
                                                                                  {"\\b{end-half}", no_word_after},
                                                                                  {"\\b", word_boundary},
                                                                                  {"\\B", no_word_boundary}};
    for (const auto& [text, assertion] : kAssertions) {
      if (!consume(text)) continue;
      if (text.size() == 1 && flags_.multi_line && flags_.crlf) {
        reject("^ and $ are not supported with both of the flags m and R; remove R");
      }
      if (assertion == line_start || assertion == line_end) return assertion;
      const uint32_t word_set = perl_class_index('w');
      if (parsed_.word_set.value_or(word_set) != word_set) {
        reject("ASCII and Unicode word boundaries in one pattern are not supported");
      }
      parsed_.word_set = word_set;
      if (assertion != word_boundary && assertion != no_word_boundary) parsed_.has_word_sides = true;
      return assertion;
    }
    return std::nullopt;
  }

  // Parses one character, which may be escaped.
  UChar32 parse_literal() {
    if (!consume("\\")) return static_cast<UChar32>(take());
    const char32_t letter = take();
    if (letter == 'x') return parse_hex(2);
    if (letter == 'u') return parse_hex(4);
    if (letter == 'U') return parse_hex(8);
    const size_t control = std::u32string_view(U"afnrtv").find(letter);
    if (control != std::u32string_view::npos) return "\a\f\n\r\t\v"[control];
    if (letter >= '0' && letter <= '9') reject("backreferences are not supported");
    const auto code = static_cast<UChar32>(letter);
    if (code >= 0x80 || u_isalpha(code) || code == '<' || code == '>') {
      std::string reason = "unrecognized escape sequence \\";
      append_utf8(reason, letter);
      reject(reason);
    }
    return code;
  }

  // Parses `length` digits, or any number of them in braces.
  UChar32 parse_hex(size_t length) {
    std::string digits;
    const bool braced = skip_space() && consume("{");
    while (error_.empty() && (braced || digits.size() < length)) {
      if (skip_space() && braced && consume("}")) break;
      append_utf8(digits, take());
    }
    uint32_t code = 0;
    const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), code, 16);
    if (error != std::errc() || *end != '\0' || code > kMaxCodePoint || U_IS_SURROGATE(code)) {
      reject("a hexadecimal escape must be a Unicode scalar value");
    }
    if (!flags_.unicode && length == 2 && !braced && code >= 0x80) reject(kBytesUnsupported);
    return static_cast<UChar32>(code);
  }

  // Applies the flag i. It comes before negation, so that (?i)[^a] excludes 'A' too.
  Set fold(Set set, bool negated = false) {
    if (flags_.ignore_case) {
      charge(std::min(set.size(), kLookupWork));
      add_other_cases(set, flags_.unicode);
    }
    if (negated) set.complement();
    return set;
  }

  uint32_t perl_class_index(char letter) {
    const auto [entry, is_new] = perl_classes_.try_emplace({letter, flags_.unicode});
    if (is_new) entry->second = index_of(perl_class(letter, flags_.unicode));
    return entry->second;
  }

  // Parses \d, \s, \w, \p or a negation of them, if one is next.
  std::optional<Set> parse_class_escape() {
    if (rest_.size() < 2 || rest_[0] != '\\' || !std::string_view("dswpDSWP").contains(rest_[1])) return std::nullopt;
    const auto letter = static_cast<char>(rest_[1] | 0x20);
    bool negated = letter != rest_[1];
    rest_.remove_prefix(2);
    if (letter != 'p') {
      Set set = parsed_.sets[perl_class_index(letter)];
      if (negated) set.complement();
      return set;
    }
    std::string query;
    if (skip_space() && consume("{")) {
      query = take_until("}");
    } else {
      append_utf8(query, take());
    }
    if (const size_t unequal = query.find("!="); unequal != std::string::npos) {
      query.erase(unequal, 1);
      negated = !negated;
    }
    charge(kLookupWork);
    const std::optional<Set> set = unicode_class(query);
    if (!set) reject(fmt::format("unknown Unicode property '{}'", query));
    return fold(set.value_or(Set()), negated);
  }

  // Parses what follows '['. The set operators have equal precedence, which is lower than that of a union.
  Set parse_class(uint32_t depth) {
    if (depth > kMaxDepth) reject("nested too deeply");
    const bool negated = skip_space() && consume("^");
    Set set;
    while (skip_space() && consume("-")) set.add('-');
    if (set.isEmpty() && consume("]")) set.add(']');
    set.addAll(parse_union(depth));
    while (error_.empty() && !consume("]")) {
      if (consume("&&")) {
        set.retainAll(parse_union(depth));
      } else if (consume("--")) {
        set.removeAll(parse_union(depth));
      } else if (consume("~~")) {
        set.complementAll(parse_union(depth));
      } else {
        reject(R"(unclosed character class; write \[ for a bracket)");
      }
      charge(set.getRangeCount());
    }
    if (negated) set.complement();
    return set;
  }

  Set parse_union(uint32_t depth) {
    Set ranges;
    Set classes;
    while (skip_space() && rest_[0] != ']' && !rest_.starts_with("&&") && !rest_.starts_with("--") &&
           !rest_.starts_with("~~")) {
      if (const std::optional<Set> named = parse_ascii_class()) {
        classes.addAll(*named);
      } else if (consume("[")) {
        classes.addAll(parse_class(depth + 1));
      } else if (const std::optional<Set> escaped = parse_class_escape()) {
        classes.addAll(*escaped);
        if (consume_range_dash()) reject(R"(a range cannot start with a class; write \- for a dash)");
      } else {
        const UChar32 first = parse_literal();
        const UChar32 last = consume_range_dash() ? parse_literal() : first;
        if (first > last) reject("the start of a range exceeds its end");
        ranges.add(first, last);
        continue;
      }
      charge(classes.getRangeCount());
    }
    return classes.addAll(fold(ranges));
  }

  bool consume_range_dash() {
    skip_space();
    const std::string_view start = rest_;
    if (consume("-") && skip_space() && rest_[0] != ']' && rest_[0] != '-') return true;
    rest_ = start;
    return false;
  }

  // Parses [:NAME:] or [:^NAME:]. With an unknown name, that text is an ordinary nested class.
  std::optional<Set> parse_ascii_class() {
    const std::string_view start = rest_;
    if (!consume("[:")) return std::nullopt;
    const bool negated = consume("^");
    const std::string_view name = rest_.substr(0, rest_.find(':'));
    const std::optional<Set> set = ascii_class(name);
    if (set && consume(name) && consume(":]")) return fold(*set, negated);
    rest_ = start;
    return std::nullopt;
  }

  std::string_view rest_;
  Flags flags_;
  std::string error_;
  int64_t work_ = 0;
  ParsedRegex parsed_;
  std::unordered_map<Set, uint32_t, SetHash> indexes_;      // into parsed_.sets
  std::map<std::pair<char, bool>, uint32_t> perl_classes_;  // by letter and the flag u
};

}  // namespace

std::unexpected<Error> invalid_regex(std::string_view reason) {
  return fail(ErrorCode::invalid_operation, fmt::format("Invalid regex pattern: {}", reason));
}

Result<ParsedRegex> parse_regex(std::string_view pattern, bool case_insensitive) {
  constexpr size_t kMaxPatternBytes = size_t{64} << 10;
  if (pattern.size() > kMaxPatternBytes) return invalid_regex("longer than 64 KiB");
  if (!is_valid_utf8(pattern)) return invalid_regex("not valid UTF-8");
  return RegexParser(pattern, case_insensitive).parse();
}

}  // namespace ragfs

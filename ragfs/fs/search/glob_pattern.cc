// A pattern is parsed into tokens, which are compiled into a small program. The program runs as a Thompson NFA, which
// tracks all states in parallel and therefore never backtracks. Syntax errors use the wording of Rust's globset crate,
// as upstream RAGFS does.
#include "ragfs/fs/search/glob_pattern.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

constexpr int kMaxNesting = 64;

enum class TokenKind : uint8_t {
  character,
  any_character,      // ?
  star,               // *
  character_class,    // [...]
  alternatives,       // {...}
  everything,         // ** alone
  recursive_prefix,   // **/ at the start
  recursive_between,  // /**/
  recursive_suffix,   // /** at the end
};

struct Token {
  TokenKind kind = TokenKind::character;
  char32_t code = 0;
  bool negated = false;
  std::vector<std::pair<char32_t, char32_t>> ranges;
  std::vector<std::vector<Token>> branches;
};

std::string code_point_text(char32_t code) {
  std::string text;
  if (code > kMaxCodePoint) {  // an invalid UTF-8 byte, as take_code_point() encodes it
    text += static_cast<char>(code - kMaxCodePoint - 1);
  } else {
    append_utf8(text, code);
  }
  return text;
}

// Removes empty and "." components.
std::string normalize_pattern(std::string_view pattern) {
  std::string normalized;
  while (!pattern.empty()) {
    const size_t slash = pattern.find('/');
    const std::string_view component = pattern.substr(0, slash);
    pattern = slash == std::string_view::npos ? std::string_view{} : pattern.substr(slash + 1);
    if (component.empty() || component == ".") continue;
    if (!normalized.empty()) normalized += '/';
    normalized += component;
  }
  return normalized;
}

class GlobParser {
 public:
  explicit GlobParser(std::string_view pattern) : pattern_(pattern) {
    while (!pattern.empty()) text_.push_back(take_code_point(pattern));
  }

  Result<std::vector<Token>> parse() {
    std::vector<Token> tokens;
    if (!parse_branch(tokens, 0)) return error();
    if (pos_ < text_.size()) {
      error_reason_ = "unopened alternate group; missing '{' (maybe escape '}' with '[}]'?)";
      return error();
    }
    return tokens;
  }

 private:
  std::unexpected<Error> error() const {
    return fail(ErrorCode::invalid_operation,
                fmt::format("invalid glob pattern: error parsing glob '{}': {}", pattern_, error_reason_));
  }
  bool reject(std::string reason) {
    error_reason_ = std::move(reason);
    return false;
  }
  bool at_end() const { return pos_ == text_.size(); }
  bool next_is(char32_t code) const { return !at_end() && text_[pos_] == code; }
  bool at_branch_end(int nesting) const { return at_end() || next_is('}') || (nesting > 0 && next_is(',')); }

  // Parses up to the end of the pattern or, within braces, up to ',' or '}'.
  bool parse_branch(std::vector<Token>& tokens, int nesting) {
    while (!at_branch_end(nesting)) {
      const char32_t code = text_[pos_++];
      switch (code) {
        case '?': tokens.push_back({.kind = TokenKind::any_character}); break;
        case '*': parse_star(tokens, nesting); break;
        case '[':
          if (!parse_character_class(tokens)) return false;
          break;
        case '{':
          if (!parse_alternatives(tokens, nesting + 1)) return false;
          break;
        case '\\':
          if (at_end()) return reject("dangling '\\'");
          tokens.push_back({.code = text_[pos_++]});
          break;
        default: tokens.push_back({.code = code});
      }
    }
    return true;
  }

  // Parses the rest of "*" or "**". "**" is recursive only as a whole component, and absorbs the adjacent slashes.
  void parse_star(std::vector<Token>& tokens, int nesting) {
    if (!next_is('*')) {
      tokens.push_back({.kind = TokenKind::star});
      return;
    }
    const bool at_start = tokens.empty();
    const bool after_between = !at_start && (tokens.back().kind == TokenKind::recursive_prefix ||
                                             tokens.back().kind == TokenKind::recursive_between);
    const bool after_slash = !at_start && tokens.back().kind == TokenKind::character && tokens.back().code == '/';
    ++pos_;
    const bool whole_component = (at_start || after_between || after_slash) && (at_branch_end(nesting) || next_is('/'));
    if (!whole_component) {
      tokens.push_back({.kind = TokenKind::star});
      return;
    }
    const bool before_slash = next_is('/');
    if (before_slash) ++pos_;
    if (at_start) {
      tokens.push_back({.kind = before_slash ? TokenKind::recursive_prefix : TokenKind::everything});
    } else if (after_slash) {
      tokens.back().kind = before_slash ? TokenKind::recursive_between : TokenKind::recursive_suffix;
    } else if (!before_slash) {  // merges a final "**" into the previous "**/"; a repeated "**/" needs no token
      const bool prefix = tokens.back().kind == TokenKind::recursive_prefix;
      tokens.back().kind = prefix ? TokenKind::everything : TokenKind::recursive_suffix;
    }
  }

  bool parse_character_class(std::vector<Token>& tokens) {
    Token token{.kind = TokenKind::character_class};
    if (next_is('!') || next_is('^')) {
      token.negated = true;
      ++pos_;
    }
    bool first = true;
    bool in_range = false;
    while (true) {
      if (at_end()) return reject("unclosed character class; missing ']'");
      const char32_t code = text_[pos_++];
      if (code == ']' && !first) break;
      if (code == '-' && !first && !in_range) {
        in_range = true;
        continue;
      }
      if (in_range) {
        if (token.ranges.back().first > code) {
          return reject(fmt::format("invalid range; '{}' > '{}'", code_point_text(token.ranges.back().first),
                                    code_point_text(code)));
        }
        token.ranges.back().second = code;
        in_range = false;
      } else {
        token.ranges.emplace_back(code, code);
      }
      first = false;
    }
    if (in_range) token.ranges.emplace_back('-', '-');
    tokens.push_back(std::move(token));
    return true;
  }

  bool parse_alternatives(std::vector<Token>& tokens, int nesting) {
    if (nesting > kMaxNesting) return reject("alternate groups are nested too deep");
    Token token{.kind = TokenKind::alternatives};
    while (true) {
      token.branches.emplace_back();
      if (!parse_branch(token.branches.back(), nesting)) return false;
      if (at_end()) return reject("unclosed alternate group; missing '}' (maybe escape '{' with '[{]'?)");
      if (text_[pos_++] == '}') break;
    }
    tokens.push_back(std::move(token));
    return true;
  }

  std::string_view pattern_;
  std::vector<char32_t> text_;
  size_t pos_ = 0;
  std::string error_reason_;
};

}  // namespace

class GlobCompiler {
 public:
  explicit GlobCompiler(GlobPattern& out) : out_(out) {}

  void emit_sequence(const std::vector<Token>& tokens) {
    for (const Token& token : tokens) emit(token);
  }
  void emit_accept() { add({.op = GlobPattern::Op::accept}); }

 private:
  using Op = GlobPattern::Op;

  uint32_t next_address() const { return static_cast<uint32_t>(out_.program_.size()); }
  uint32_t add(GlobPattern::Instruction instruction) {
    out_.program_.push_back(instruction);
    return next_address() - 1;
  }
  void emit_slash() { add({.op = Op::character, .code = '/'}); }
  void emit_repeat(Op op) {  // zero or more characters that `op` accepts
    const uint32_t start = add({.op = Op::split, .target = next_address() + 1});
    add({.op = op});
    add({.op = Op::jump, .target = start});
    out_.program_[start].target2 = next_address();
  }

  void emit(const Token& token) {
    switch (token.kind) {
      case TokenKind::character: add({.op = Op::character, .code = token.code}); break;
      case TokenKind::any_character: add({.op = Op::any_in_component}); break;
      case TokenKind::star: emit_repeat(Op::any_in_component); break;
      case TokenKind::everything: emit_repeat(Op::any); break;
      case TokenKind::character_class:
        out_.classes_.push_back(token.ranges);
        add({.op = token.negated ? Op::none_of : Op::one_of,
             .target = static_cast<uint32_t>(out_.classes_.size() - 1)});
        break;
      case TokenKind::alternatives: emit_alternatives(token.branches); break;
      case TokenKind::recursive_prefix: emit_recursive_prefix(); break;
      case TokenKind::recursive_between: emit_recursive_between(); break;
      case TokenKind::recursive_suffix:
        emit_slash();
        emit_repeat(Op::any);
        break;
    }
  }

  void emit_alternatives(const std::vector<std::vector<Token>>& branches) {
    std::vector<uint32_t> ends;
    for (const std::vector<Token>& branch : branches) {
      const uint32_t start = add({.op = Op::split, .target = next_address() + 1});
      emit_sequence(branch);
      ends.push_back(add({.op = Op::jump}));
      out_.program_[start].target2 = next_address();
    }
    add({.op = Op::never});  // the second successor of the last split: no branch is left
    for (const uint32_t end : ends) out_.program_[end].target = next_address();
  }

  // Matches the empty string, or any text that ends with a slash.
  void emit_recursive_prefix() {
    const uint32_t start = add({.op = Op::split, .target = next_address() + 1});
    emit_repeat(Op::any);
    emit_slash();
    out_.program_[start].target2 = next_address();
  }

  // Matches one slash, or any text between two slashes.
  void emit_recursive_between() {
    emit_slash();
    emit_recursive_prefix();
  }

  GlobPattern& out_;
};

Result<GlobPattern> GlobPattern::parse(std::string_view pattern) {
  const bool only_dots = pattern.find_first_not_of("./") == std::string_view::npos && pattern.find('.') != pattern.npos;
  const std::string normalized = normalize_pattern(pattern);
  if (pattern.empty() || (normalized.empty() && only_dots)) {
    return fail(ErrorCode::invalid_operation, "empty glob pattern");
  }
  if (pattern.size() > kMaxGlobPatternBytes) {
    return fail(ErrorCode::invalid_operation, "invalid glob pattern: longer than 4096 bytes");
  }
  GlobPattern compiled;
  if (normalized.empty()) {  // separators only: valid, matches nothing
    compiled.program_.push_back({.op = Op::never});
    return compiled;
  }
  RAGFS_ASSIGN_OR_RETURN(const std::vector<Token> tokens, GlobParser(normalized).parse());
  GlobCompiler compiler(compiled);
  compiler.emit_sequence(tokens);
  compiler.emit_accept();
  return compiled;
}

bool GlobPattern::accepts_character(const Instruction& instruction, char32_t code) const {
  switch (instruction.op) {
    case Op::character: return code == instruction.code;
    case Op::any_in_component: return code != '/';
    case Op::any: return true;
    case Op::one_of:
    case Op::none_of: {
      if (code == '/') return false;
      const auto in_range = [&](const std::pair<char32_t, char32_t>& range) {
        return range.first <= code && code <= range.second;
      };
      return std::ranges::any_of(classes_[instruction.target], in_range) == (instruction.op == Op::one_of);
    }
    default: return false;
  }
}

// A set of NFA states (program addresses), with constant-time insert, clear and membership test.
class GlobPattern::StateSet {
 public:
  explicit StateSet(size_t size) : added_in_(size, 0) { list_.reserve(size); }

  // Adds `start` and every state that is reachable from it without consuming a character.
  void add(const GlobPattern& pattern, uint32_t start) {
    pending_.assign(1, start);
    while (!pending_.empty()) {
      const uint32_t address = pending_.back();
      pending_.pop_back();
      if (added_in_[address] == generation_) continue;
      added_in_[address] = generation_;
      const Instruction& instruction = pattern.program_[address];
      if (instruction.op == Op::jump) {
        pending_.push_back(instruction.target);
      } else if (instruction.op == Op::split) {
        pending_.push_back(instruction.target2);
        pending_.push_back(instruction.target);
      } else if (instruction.op == Op::accept) {
        accepts_ = true;
      } else if (instruction.op != Op::never) {
        list_.push_back(address);
      }
    }
  }
  void clear() {
    list_.clear();
    ++generation_;
    accepts_ = false;
  }
  bool accepts() const { return accepts_; }
  const std::vector<uint32_t>& list() const { return list_; }

 private:
  std::vector<uint32_t> list_;
  std::vector<uint32_t> pending_;
  std::vector<uint32_t> added_in_;  // by address: the last generation that added the state
  uint32_t generation_ = 1;
  bool accepts_ = false;
};

GlobPattern::MatchResult GlobPattern::match(std::string_view rel_path) const {
  StateSet current(program_.size());
  StateSet next(program_.size());
  MatchResult result;
  result.steps = program_.size() / 16;  // approximate cost of initializing the two sets
  const auto step = [&](char32_t code) {
    result.steps += current.list().size();
    next.clear();
    for (const uint32_t address : current.list()) {
      if (accepts_character(program_[address], code)) next.add(*this, address + 1);
    }
    std::swap(current, next);
  };
  current.add(*this, 0);
  while (!rel_path.empty() && !current.list().empty()) step(take_code_point(rel_path));
  if (!rel_path.empty()) return result;
  result.matches = current.accepts();
  step('/');
  // A descendant's path has at least one character after the slash, so an accepting state is not enough.
  result.below_may_match = !current.list().empty();
  return result;
}

}  // namespace ragfs

#include "ragfs/fs/interruptible_regex.h"

#include <re2/re2.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

constexpr size_t kAsciiCodes = 128;
constexpr uint64_t kMaxDfaBytes = 8 << 20;
constexpr uint64_t kDfaEntryBytes = 64;  // estimated size of a map node
constexpr uint64_t kAtomTestSteps = 32;  // SearchBudget cost of testing one character with RE2

bool is_word_character(char32_t code) {
  return (code >= '0' && code <= '9') || (code >= 'A' && code <= 'Z') || (code >= 'a' && code <= 'z') || code == '_';
}

}  // namespace

class InterruptibleRegex::Compiler {
 public:
  Compiler(InterruptibleRegex& out, std::string_view pattern) : out_(out), rest_(pattern) {}

  bool run(bool ignore_case) {
    const Node root = parse_group(ignore_case, 0);
    out_.start_ = emit(root, add({Op::accept}));
    return !failed_ && rest_.empty();
  }

 private:
  static constexpr int kMaxDepth = 100;
  static constexpr size_t kMaxEmitted = 500'000;
  static constexpr int kMaxClassEnds = 32;  // number of ']' that class_length() tries
  static constexpr int kUnbounded = -1;

  // One instruction, or a group of alternatives; repeated `min` to `max` times.
  struct Node {
    std::optional<Instruction> leaf;
    std::vector<std::vector<Node>> branches;
    int min = 1;
    int max = 1;
    bool repeated = false;
  };

  bool consume(std::string_view prefix) {
    if (!rest_.starts_with(prefix)) return false;
    rest_.remove_prefix(prefix.size());
    return true;
  }
  std::string_view take(size_t bytes) {
    const std::string_view taken = rest_.substr(0, bytes);
    rest_.remove_prefix(taken.size());
    return taken;
  }
  std::string take_quoted_character() {
    std::string_view after = rest_;
    take_code_point(after);
    return re2::RE2::QuoteMeta(std::string(take(rest_.size() - after.size())));
  }

  // Parses up to and including the group's ')', or to the end of the pattern.
  Node parse_group(bool ignore_case, int depth) {
    Node group;
    group.branches.emplace_back();
    failed_ = failed_ || depth > kMaxDepth;
    while (!failed_ && !rest_.empty() && !consume(")")) {
      std::vector<Node>& items = group.branches.back();
      if (consume("|")) {
        group.branches.emplace_back();
      } else if (consume("\\Q")) {
        while (!rest_.empty() && !consume("\\E")) items.push_back(atom(take_quoted_character(), ignore_case));
      } else if (consume("(?P<") || consume("(?<")) {
        take(rest_.find('>') + 1);
        items.push_back(parse_group(ignore_case, depth + 1));
      } else if (consume("(?")) {
        const std::string_view flags = take(rest_.find_first_of(":)") + 1);
        const size_t at = flags.rfind('i');  // the other flags make no difference within a line
        // Flags after a '-' are switched off, as in "(?s-i)".
        const bool inner = at == std::string_view::npos ? ignore_case : at < flags.find('-');
        if (flags.ends_with(':')) items.push_back(parse_group(inner, depth + 1));
        if (flags.ends_with(')')) ignore_case = inner;
      } else if (consume("(")) {
        items.push_back(parse_group(ignore_case, depth + 1));
      } else if (items.empty() || !parse_repetition(items.back())) {
        items.push_back(parse_leaf(ignore_case));
      }
    }
    return group;
  }

  bool parse_repetition(Node& node) {
    const bool counted = rest_.starts_with('{');
    std::string min;
    std::string comma;
    std::string max;
    if (counted) {
      re2::StringPiece text(rest_.data(), rest_.size());
      if (!re2::RE2::Consume(&text, counts_, &min, &comma, &max)) return false;
      take(rest_.size() - text.size());
      node.min = std::stoi(min);
      node.max = comma.empty() ? node.min : max.empty() ? kUnbounded : std::stoi(max);
    } else {
      if (!std::string_view("*+?").contains(rest_.front())) return false;
      node.min = rest_.starts_with('+') ? 1 : 0;
      node.max = take(1) == "?" ? 1 : kUnbounded;
    }
    consume("?");                        // greediness does not change whether a line matches
    failed_ = failed_ || node.repeated;  // as in "a*(?i)+"
    node.repeated = true;
    return true;
  }

  Node parse_leaf(bool ignore_case) {
    if (consume("^") || consume("\\A")) return {.leaf = Instruction{Op::line_start}};
    if (consume("$") || consume("\\z")) return {.leaf = Instruction{Op::line_end}};
    if (consume("\\b")) return {.leaf = Instruction{Op::boundary}};
    if (consume("\\B")) return {.leaf = Instruction{Op::no_boundary}};
    failed_ = failed_ || rest_.starts_with("\\C");
    if (rest_.starts_with('[')) return atom(std::string(take(class_length())), ignore_case);
    re2::StringPiece text(rest_.data(), rest_.size());
    if (!re2::RE2::Consume(&text, escape_)) return atom(take_quoted_character(), ignore_case);
    return atom(std::string(take(rest_.size() - text.size())), ignore_case);
  }

  // A class ends at the first ']' with which RE2 accepts it.
  size_t class_length() {
    size_t end = 0;
    for (int i = 0; i < kMaxClassEnds && (end = rest_.find(']', end + 1)) != std::string_view::npos; ++i) {
      const std::string text(rest_.substr(0, end + 1));
      if (re2::RE2(text, re2::RE2::Quiet).ok()) return end + 1;
    }
    failed_ = true;
    return 1;
  }

  // Returns a node that matches one character, as defined by the RE2 pattern `text`.
  Node atom(const std::string& text, bool ignore_case) {
    const auto [entry, added] =
        atom_numbers_.try_emplace((ignore_case ? "(?i)" : "") + text, static_cast<uint32_t>(out_.atoms_.size()));
    if (added) {
      out_.atoms_.push_back(std::make_unique<re2::RE2>(entry->first, re2::RE2::Quiet));
      failed_ = failed_ || !out_.atoms_.back()->ok();
    }
    return {.leaf = Instruction{Op::character, 0, entry->second}};
  }

  uint32_t add(Instruction instruction) {
    out_.program_.push_back(instruction);
    return static_cast<uint32_t>(out_.program_.size() - 1);
  }

  // Code is emitted backwards: `next` follows the node, and the node's first instruction is returned.
  uint32_t emit(const Node& node, uint32_t next) {
    uint32_t first = next;
    if (node.max == kUnbounded) {
      first = add({Op::split, 0, next});
      const uint32_t body = emit_once(node, first);
      out_.program_[first].next = body;
    }
    for (int i = node.min; i < node.max && !failed_; ++i) first = add({Op::split, emit_once(node, first), next});
    for (int i = 0; i < node.min && !failed_; ++i) first = emit_once(node, first);
    return first;
  }

  uint32_t emit_once(const Node& node, uint32_t next) {
    emitted_ += 1 + node.branches.size();
    failed_ = failed_ || emitted_ > kMaxEmitted;
    if (failed_) return next;
    if (node.leaf) return add({node.leaf->op, next, node.leaf->argument});
    std::optional<uint32_t> first;
    for (const std::vector<Node>& branch : node.branches) {
      uint32_t at = next;
      for (auto item = branch.rbegin(); item != branch.rend(); ++item) at = emit(*item, at);
      first = first ? add({Op::split, at, *first}) : at;
    }
    return first.value_or(next);
  }

  InterruptibleRegex& out_;
  std::string_view rest_;
  const re2::RE2 counts_{R"(\{(0|[1-9]\d{0,3})(?:(,)(0|[1-9]\d{0,3})?)?\})"};       // {n}, {n,} or {n,m}
  const re2::RE2 escape_{R"((?s)\.|\\(?:[pPx]\{[^}]*\}|[pP].|x..|[0-7]{1,3}|.))"};  // "." or one escape sequence
  std::map<std::string, uint32_t> atom_numbers_;
  size_t emitted_ = 0;
  bool failed_ = false;
};

InterruptibleRegex::InterruptibleRegex() = default;
InterruptibleRegex::~InterruptibleRegex() = default;

std::unique_ptr<InterruptibleRegex> InterruptibleRegex::compile(std::string_view pattern, bool case_insensitive) {
  auto regex = std::unique_ptr<InterruptibleRegex>(new InterruptibleRegex());
  if (!Compiler(*regex, pattern).run(case_insensitive)) return nullptr;
  regex->visited_in_.resize(regex->program_.size());
  return regex;
}

int32_t InterruptibleRegex::intern(State state) {
  const auto [entry, added] = state_numbers_.try_emplace(std::move(state), static_cast<int32_t>(states_.size()));
  if (added) {
    states_.push_back(&entry->first);
    ascii_transitions_.resize(states_.size() * kAsciiCodes, kUnknown);
    cache_bytes_ += kDfaEntryBytes + (entry->first.size() + kAsciiCodes) * sizeof(uint32_t);
  }
  return entry->second;
}

int32_t& InterruptibleRegex::transition(int32_t from, char32_t code) {
  const auto state = static_cast<uint64_t>(from);
  if (code < kAsciiCodes) return ascii_transitions_[state * kAsciiCodes + code];
  return other_transitions_.try_emplace(state << 32 | code, kUnknown).first->second;
}

int32_t InterruptibleRegex::clear_cache(int32_t keep) {
  State kept = *states_[static_cast<size_t>(keep)];
  state_numbers_.clear();
  states_.clear();
  ascii_transitions_.clear();
  other_transitions_.clear();
  atom_results_.clear();
  cache_bytes_ = 0;
  return intern(std::move(kept));
}

// Starts at the state's instructions and follows every split and every assertion that holds at this position. The
// successors of the character instructions that match `character` form the next state. Adds the cost to `steps`.
int32_t InterruptibleRegex::step(int32_t from, char32_t code, std::string_view character, uint64_t& steps) {
  State pending = *states_[static_cast<size_t>(from)];
  const uint32_t before = pending.back();
  const uint32_t after = character.empty() ? kEdge : is_word_character(code) ? kWord : kOther;
  const bool at_boundary = (before == kWord) != (after == kWord);
  pending.back() = start_;  // a match can start at any position
  const auto [atom_results, added] = atom_results_.try_emplace(code, atoms_.size(), int8_t{-1});
  cache_bytes_ += kDfaEntryBytes + (added ? atoms_.size() : 0);
  State next;
  ++step_number_;
  for (size_t i = 0; i < pending.size(); ++i) {
    if (std::exchange(visited_in_[pending[i]], step_number_) == step_number_) continue;
    const Instruction& instruction = program_[pending[i]];
    const Op op = instruction.op;
    if (op == Op::accept) return kMatched;
    if (op == Op::character && after != kEdge) {
      int8_t& atom_result = atom_results->second[instruction.argument];
      if (atom_result < 0) {
        const re2::StringPiece text(character.data(), character.size());
        atom_result = re2::RE2::FullMatch(text, *atoms_[instruction.argument]) ? 1 : 0;
        steps += kAtomTestSteps;
      }
      if (atom_result > 0) next.push_back(instruction.next);
    }
    if (op == Op::split) pending.push_back(instruction.argument);
    if (op == Op::split || (op == Op::line_start && before == kEdge) || (op == Op::line_end && after == kEdge) ||
        (op == Op::boundary && at_boundary) || (op == Op::no_boundary && !at_boundary)) {
      pending.push_back(instruction.next);
    }
  }
  steps += pending.size() + kAtomTestSteps;
  next.push_back(after);
  return intern(std::move(next));
}

bool InterruptibleRegex::matches(std::string_view line, SearchBudget& budget) {
  int32_t state = intern({kEdge});
  while (true) {
    const std::string_view rest = line;
    const char32_t code = rest.empty() ? 0 : take_code_point(line);
    const std::string_view character = rest.substr(0, rest.size() - line.size());
    if (!budget.earn(character.size())) return false;  // input adds to the budget; only uncached steps use it up
    int32_t next = rest.empty() ? kUnknown : transition(state, code);
    if (next == kUnknown) {
      if (cache_bytes_ > kMaxDfaBytes) state = clear_cache(state);
      uint64_t steps = 0;
      next = step(state, code, character, steps);
      if (!budget.spend(steps)) return false;
      if (!rest.empty()) transition(state, code) = next;
    }
    if (next == kMatched || rest.empty()) return next == kMatched;
    state = next;
  }
}

}  // namespace ragfs

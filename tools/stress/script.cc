#include "tools/stress/script.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <sstream>
#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs::stress {
namespace {

constexpr std::array<std::string_view, kTraitCount> kTraitNames{
    "remote", "near", "expires", "negative_cache", "revalidate", "two_nodes", "restarts", "scans", "exclusive"};
constexpr std::array<std::string_view, kStepKindCount> kStepNames{"operation",
                                                                  "wait",
                                                                  "drain",
                                                                  "sweep",
                                                                  "apply_delayed_writes",
                                                                  "apply_delayed_mutations",
                                                                  "fail_over",
                                                                  "lose_writes",
                                                                  "resurrect",
                                                                  "evict",
                                                                  "flush",
                                                                  "suspect",
                                                                  "trim_log",
                                                                  "provider_down",
                                                                  "provider_up",
                                                                  "external_edit"};
constexpr std::array<std::string_view, 3> kStartModeNames{"active", "bypassed", "cache_off"};
constexpr std::array<std::string_view, kEffectCount> kEffectNames{"preempt",      "suspend",       "fail",
                                                                  "lose_request", "lose_response", "delay"};

template <size_t N>
size_t index_of(const std::array<std::string_view, N>& names, std::string_view name) {
  return static_cast<size_t>(std::ranges::find(names, name) - names.begin());
}

// Formats a step, such as "append PATH NUMBER", "copy PATH PATH NUMBER" or "wait NUMBER".
std::string text_of(const Step& step, const Oracle& paths) {
  const Operation& op = step.op;
  if (step.kind == StepKind::operation) {
    return fmt::format("{} {}{} {:x}{}", op_name(op.kind), paths.path(op.path).text(),
                       takes_two_paths(op.kind) ? " " + paths.path(op.other).text() : "", op.number,
                       op.bypass_cache ? " bypass" : "");
  }
  std::string text(kStepNames[static_cast<size_t>(step.kind)]);
  if (step.kind == StepKind::external_edit) text += " " + paths.path(op.path).text();
  return op.number == 0 ? text : fmt::format("{} {}", text, op.number);
}

std::string text_of(const Injection& injection) {
  const std::string rank = injection.rank == 0 ? "" : fmt::format(" {}", injection.rank);
  return fmt::format("    {}{} at {} {}\n", kEffectNames[static_cast<size_t>(injection.effect)], rank,
                     injection.at.point, injection.at.nth);
}

std::string text_of(const ScriptRun& run, const Oracle& paths) {
  const std::string_view start_mode = kStartModeNames[static_cast<size_t>(run.start_mode)];
  std::string text = run.start_mode == StartMode::active ? "run\n" : fmt::format("run {}\n", start_mode);
  const auto add_injections = [&](size_t thread, size_t step) {
    for (const Injection& injection : run.injections) {
      if (injection.at.thread == thread && injection.at.step == step) text += text_of(injection);
    }
  };
  if (!run.before.empty()) text += "before\n";
  for (const Step& step : run.before) text += "  " + text_of(step, paths) + "\n";
  for (size_t thread = 0; thread < run.threads.size(); ++thread) {
    text += "thread\n";
    for (size_t step = 0; step < run.threads[thread].size(); ++step) {
      text += "  " + text_of(run.threads[thread][step], paths) + "\n";
      add_injections(thread + 1, step);
    }
  }
  text += run.late_background ? "background late\n" : "background\n";
  add_injections(0, 0);
  return text + (run.closes ? "closes\n" : "killed\n");
}

// Splits a line at white space.
class Tokenizer {
 public:
  explicit Tokenizer(const std::string& line) : stream_(line) {}
  std::string next() {
    std::string token;
    stream_ >> token;
    return token;
  }
  // Returns 0 at the end of the line. Clears `valid` if the next token is not a number.
  uint64_t number(int base, bool& valid) {
    const std::string token = next();
    uint64_t value = 0;
    const auto parsed = std::from_chars(token.data(), token.data() + token.size(), value, base);
    valid = valid && (token.empty() || parsed.ptr == token.data() + token.size());
    return value;
  }

 private:
  std::istringstream stream_;
};

class Parser {
 public:
  Parser() { (void)script_layout(paths_); }
  // Returns false on a syntax error.
  bool parse_line(const std::string& line) {
    Tokenizer tokens(line);
    const std::string first = tokens.next();
    if (first.empty() || first.starts_with('#')) return true;
    if (first == "with") return parse_traits(tokens);
    if (first == "run") {
      const std::string start_mode = tokens.next();
      const size_t mode_index = start_mode.empty() ? 0 : index_of(kStartModeNames, start_mode);
      script_.runs.emplace_back().start_mode = static_cast<StartMode>(mode_index);
      thread_ = 0;
      return mode_index < kStartModeNames.size();
    }
    if (script_.runs.empty()) return false;
    ScriptRun& run = script_.runs.back();
    if (first == "before") return run.threads.empty();
    if (first == "thread") {
      run.threads.emplace_back();
      thread_ = run.threads.size();
      return true;
    }
    if (first == "background") {
      thread_ = 0;
      run.late_background = tokens.next() == "late";
      return true;
    }
    if (first == "closes" || first == "killed") {
      run.closes = first == "closes";
      return true;
    }
    if (index_of(kEffectNames, first) < kEffectCount) {
      return parse_injection(run, index_of(kEffectNames, first), tokens);
    }
    return parse_step(run.threads.empty() ? run.before : run.threads.back(), first, tokens);
  }
  Script script() { return std::move(script_); }

 private:
  bool parse_traits(Tokenizer& tokens) {
    for (std::string token = tokens.next(); !token.empty(); token = tokens.next()) {
      if (token == "seed") {
        bool valid = true;
        script_.seed = tokens.number(16, valid);
        return valid;
      }
      if (index_of(kTraitNames, token) == kTraitCount) return false;
      script_.traits |= bit(static_cast<Trait>(index_of(kTraitNames, token)));
    }
    return true;
  }
  bool parse_injection(ScriptRun& run, size_t effect, Tokenizer& tokens) const {
    Injection injection;
    injection.effect = static_cast<Effect>(effect);
    bool valid = true;
    std::string token = tokens.next();
    if (token != "at") {
      (void)std::from_chars(token.data(), token.data() + token.size(), injection.rank);
      token = tokens.next();
    }
    injection.at.thread = thread_;
    if (thread_ != 0 && run.threads[thread_ - 1].empty()) return false;
    if (thread_ != 0) injection.at.step = run.threads[thread_ - 1].size() - 1;
    injection.at.point = tokens.next();
    injection.at.nth = static_cast<uint32_t>(tokens.number(10, valid));
    run.injections.push_back(injection);
    return valid && token == "at" && !injection.at.point.empty();
  }
  bool parse_step(std::vector<Step>& steps, std::string_view name, Tokenizer& tokens) const {
    Step step;
    bool valid = true;
    const std::optional<OpKind> kind = find_op(name);
    step.kind = kind ? StepKind::operation : static_cast<StepKind>(index_of(kStepNames, name));
    if (!kind && index_of(kStepNames, name) == kStepKindCount) return false;
    if (kind) step.op.kind = *kind;
    if (kind || step.kind == StepKind::external_edit) step.op.path = paths_.find(tokens.next());
    if (kind && takes_two_paths(*kind)) step.op.other = paths_.find(tokens.next());
    step.op.number = tokens.number(kind ? 16 : 10, valid);
    step.op.bypass_cache = tokens.next() == "bypass";
    steps.push_back(step);
    return valid && step.op.path != Oracle::kNotTracked && step.op.other != Oracle::kNotTracked;
  }

  Oracle paths_;
  Script script_;
  size_t thread_ = 0;  // the current thread, 1-based; 0 = background
};

}  // namespace

Layout script_layout(Oracle& oracle) {
  // Two files in one directory, one in a sibling directory, and two in another scope.
  return {{.hot_files = 3, .cold_files = 2}, oracle};
}

Result<void> Script::validate() const {
  const auto invalid = [](const std::string& reason) {
    return fail(ErrorCode::invalid_argument, "invalid script: " + reason);
  };
  if (runs.empty()) return invalid("it has no run");
  const auto has_step = [&](StepKind kind) {
    const auto contains_step = [&](const std::vector<Step>& steps) {
      return std::ranges::count(steps, kind, &Step::kind) > 0;
    };
    return std::ranges::any_of(runs, [&](const ScriptRun& run) {
      return contains_step(run.before) || std::ranges::any_of(run.threads, contains_step);
    });
  };
  if (has_step(StepKind::external_edit) && !has(Trait::expires) && !revalidates()) {
    return invalid("external_edit requires the trait expires or revalidate");
  }
  if (has(Trait::near) && !has(Trait::remote)) return invalid("the trait near requires remote");
  for (const ScriptRun& run : runs) {
    if (run.threads.size() > kMaxScriptThreads) {
      return invalid(fmt::format("a run has more than {} threads", kMaxScriptThreads));
    }
  }
  return {};
}

size_t Script::steps() const {
  size_t count = 0;
  for (const ScriptRun& run : runs) {
    count += run.before.size();
    for (const std::vector<Step>& thread : run.threads) count += thread.size();
  }
  return count;
}

std::string Script::text() const {
  Oracle paths;
  (void)script_layout(paths);
  std::string text = "with";
  for (size_t trait = 0; trait < kTraitCount; ++trait) {
    if (has(static_cast<Trait>(trait))) text += fmt::format(" {}", kTraitNames[trait]);
  }
  text += fmt::format(" seed {:x}\n", seed);
  for (const ScriptRun& run : runs) text += text_of(run, paths);
  return text;
}

Result<Script> Script::parse(std::string_view text) {
  Parser parser;
  std::istringstream lines{std::string(text)};
  std::string line;
  for (int number = 1; std::getline(lines, line); ++number) {
    if (!parser.parse_line(line)) {
      return fail(ErrorCode::invalid_argument, fmt::format("syntax error in line {} of the script: {}", number, line));
    }
  }
  Script script = parser.script();
  RAGFS_RETURN_IF_ERROR(script.validate());
  return script;
}

}  // namespace ragfs::stress

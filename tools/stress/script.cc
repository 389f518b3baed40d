#include "tools/stress/script.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <sstream>
#include <utility>

namespace ragfs::stress {
namespace {

constexpr std::array<std::string_view, kTraitCount> kTraits{
    "remote", "near", "expires", "resurrects", "negative_cache", "revalidate", "small_tables", "restarts"};
constexpr std::array<std::string_view, kStepKindCount> kSteps{"operation",
                                                              "wait",
                                                              "drain",
                                                              "sweep",
                                                              "apply_delayed_writes",
                                                              "apply_delayed_mutations",
                                                              "fail_over",
                                                              "lose_writes",
                                                              "resurrect",
                                                              "evict",
                                                              "new_epoch",
                                                              "provider_down",
                                                              "provider_up",
                                                              "external_edit"};
constexpr std::array<std::string_view, 3> kBeginnings{"active", "bypassed", "cache_off"};
constexpr std::array<std::string_view, kHappensCount> kHappens{"preempt",      "suspend",       "fail",
                                                               "lose_request", "lose_response", "delay"};

template <size_t N>
size_t index_of(const std::array<std::string_view, N>& names, std::string_view name) {
  return static_cast<size_t>(std::ranges::find(names, name) - names.begin());
}

// "append PATH NUMBER", "copy PATH PATH NUMBER", "wait", ...
std::string text_of(const Step& step, const Oracle& paths) {
  const Operation& op = step.op;
  if (step.kind == StepKind::operation) {
    return fmt::format("{} {}{} {:x}{}", op_name(op.kind), paths.path(op.path).text(),
                       takes_two_paths(op.kind) ? " " + paths.path(op.other).text() : "", op.number,
                       op.bypass_cache ? " bypass" : "");
  }
  std::string text(kSteps[static_cast<size_t>(step.kind)]);
  if (step.kind == StepKind::edit) text += " " + paths.path(op.path).text();
  return op.number == 0 ? text : fmt::format("{} {}", text, op.number);
}

std::string text_of(const Incident& incident) {
  const std::string rank = incident.rank == 0 ? "" : fmt::format(" {}", incident.rank);
  return fmt::format("    {}{} at {} {}\n", kHappens[static_cast<size_t>(incident.what)], rank, incident.at.point,
                     incident.at.nth);
}

std::string text_of(const ScriptRun& run, const Oracle& paths) {
  const std::string_view begins = kBeginnings[static_cast<size_t>(run.begins)];
  std::string text = run.begins == Begins::active ? "run\n" : fmt::format("run {}\n", begins);
  const auto add_incidents = [&](size_t thread, size_t step) {
    for (const Incident& incident : run.incidents) {
      if (incident.at.thread == thread && incident.at.step == step) text += text_of(incident);
    }
  };
  if (!run.before.empty()) text += "before\n";
  for (const Step& step : run.before) text += "  " + text_of(step, paths) + "\n";
  for (size_t thread = 0; thread < run.threads.size(); ++thread) {
    text += "thread\n";
    for (size_t step = 0; step < run.threads[thread].size(); ++step) {
      text += "  " + text_of(run.threads[thread][step], paths) + "\n";
      add_incidents(thread + 1, step);
    }
  }
  text += run.late_background ? "background late\n" : "background\n";
  add_incidents(0, 0);
  return text + (run.closes ? "closes\n" : "killed\n");
}

// The words of one line, taken one after the other.
class Words {
 public:
  explicit Words(const std::string& line) : stream_(line) {}
  std::string next() {
    std::string word;
    stream_ >> word;
    return word;
  }
  // 0 when there is none; false in `valid` for what is no number.
  uint64_t number(int base, bool& valid) {
    const std::string word = next();
    uint64_t value = 0;
    const auto read = std::from_chars(word.data(), word.data() + word.size(), value, base);
    valid = valid && (word.empty() || read.ptr == word.data() + word.size());
    return value;
  }

 private:
  std::istringstream stream_;
};

class Parser {
 public:
  Parser() { (void)script_layout(paths_); }
  // False when the line cannot be understood.
  bool take(const std::string& line) {
    Words words(line);
    const std::string first = words.next();
    if (first.empty() || first.starts_with('#')) return true;
    if (first == "with") return take_traits(words);
    if (first == "run") {
      const std::string begins = words.next();
      const size_t beginning = begins.empty() ? 0 : index_of(kBeginnings, begins);
      script_.runs.emplace_back().begins = static_cast<Begins>(beginning);
      thread_ = 0;
      return beginning < kBeginnings.size();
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
      run.late_background = words.next() == "late";
      return true;
    }
    if (first == "closes" || first == "killed") {
      run.closes = first == "closes";
      return true;
    }
    if (index_of(kHappens, first) < kHappensCount) return take_incident(run, index_of(kHappens, first), words);
    return take_step(run.threads.empty() ? run.before : run.threads.back(), first, words);
  }
  Script script() { return std::move(script_); }

 private:
  bool take_traits(Words& words) {
    for (std::string word = words.next(); !word.empty(); word = words.next()) {
      if (word == "seed") {
        bool valid = true;
        script_.seed = words.number(16, valid);
        return valid;
      }
      if (index_of(kTraits, word) == kTraitCount) return false;
      script_.traits |= bit(static_cast<Trait>(index_of(kTraits, word)));
    }
    return true;
  }
  bool take_incident(ScriptRun& run, size_t what, Words& words) const {
    Incident incident;
    incident.what = static_cast<Happens>(what);
    bool valid = true;
    std::string word = words.next();
    if (word != "at") {
      (void)std::from_chars(word.data(), word.data() + word.size(), incident.rank);
      word = words.next();
    }
    incident.at.thread = thread_;
    if (thread_ != 0 && run.threads[thread_ - 1].empty()) return false;
    if (thread_ != 0) incident.at.step = run.threads[thread_ - 1].size() - 1;
    incident.at.point = words.next();
    incident.at.nth = static_cast<uint32_t>(words.number(10, valid));
    run.incidents.push_back(incident);
    return valid && word == "at" && !incident.at.point.empty();
  }
  bool take_step(std::vector<Step>& steps, std::string_view name, Words& words) const {
    Step step;
    bool valid = true;
    const std::optional<OpKind> kind = find_op(name);
    step.kind = kind ? StepKind::operation : static_cast<StepKind>(index_of(kSteps, name));
    if (!kind && index_of(kSteps, name) == kStepKindCount) return false;
    if (kind) step.op.kind = *kind;
    if (kind || step.kind == StepKind::edit) step.op.path = paths_.find(words.next());
    if (kind && takes_two_paths(*kind)) step.op.other = paths_.find(words.next());
    step.op.number = words.number(kind ? 16 : 10, valid);
    step.op.bypass_cache = words.next() == "bypass";
    steps.push_back(step);
    return valid && step.op.path != Oracle::kNotTracked && step.op.other != Oracle::kNotTracked;
  }

  Oracle paths_;
  Script script_;
  size_t thread_ = 0;  // that the next line belongs to, from 1; 0 = the background
};

}  // namespace

Layout script_layout(Oracle& oracle) {
  // Two files in one directory, one beside it, and two in another scope.
  return {{.hot_files = 3, .cold_files = 2}, oracle};
}

Result<void> Script::validate() const {
  const auto wrong = [](const std::string& what) { return fail(ErrorCode::invalid_argument, "the script: " + what); };
  if (runs.empty()) return wrong("it has no run");
  const auto has_step = [&](StepKind kind) {
    const auto is_there = [&](const std::vector<Step>& steps) {
      return std::ranges::count(steps, kind, &Step::kind) > 0;
    };
    return std::ranges::any_of(
        runs, [&](const ScriptRun& run) { return is_there(run.before) || std::ranges::any_of(run.threads, is_there); });
  };
  if (has_step(StepKind::edit) && !has(Trait::expires) && !has(Trait::revalidate)) {
    return wrong("an edit behind the cache is never seen unless it expires or revalidates");
  }
  if (has_step(StepKind::come_back) && !has(Trait::returns))
    return wrong("what comes back needs a provider that returns");
  if (has(Trait::returns) && !(has(Trait::expires) && has(Trait::remote)))
    return wrong("returns needs expires and remote");
  if (has(Trait::near) && !has(Trait::remote)) return wrong("near needs remote");
  for (const ScriptRun& run : runs) {
    if (run.threads.size() > kMaxScriptThreads)
      return wrong(fmt::format("a run has more than {} threads", kMaxScriptThreads));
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
    if (has(static_cast<Trait>(trait))) text += fmt::format(" {}", kTraits[trait]);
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
    if (!parser.take(line)) {
      return fail(ErrorCode::invalid_argument, fmt::format("line {} of the script is not known: {}", number, line));
    }
  }
  Script script = parser.script();
  if (auto valid = script.validate(); !valid) return std::unexpected(std::move(valid.error()));
  return script;
}

}  // namespace ragfs::stress

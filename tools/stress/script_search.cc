#include "tools/stress/script_search.h"

#include <algorithm>
#include <array>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "tools/stress/interleaving_coverage.h"
#include "tools/stress/random.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kVariations = 12;  // simulations per generated script, with different injections
constexpr uint64_t kMaxInjections = 4;
constexpr size_t kMaxSteps = 14;           // a script of this length is not extended
constexpr size_t kMaxPoolGrowth = 10'000;  // scripts kept in addition to the corpus

class ScriptGenerator {
 public:
  explicit ScriptGenerator(const SearchConfig& config)
      : config_(config),
        pool_(config.corpus),
        random_(config.seed),
        layout_(script_layout(oracle_)),
        workload_(kWorkload, layout_, mix64(config.seed ^ 0x5)) {}

  Script draw() {
    const bool is_new = pool_.empty() || (!config_.corpus_only && random_.below(4) == 0);
    return is_new ? draw_new() : draw_mutated();
  }

  // Adds a script to the pool. If the pool is full, replaces a random script that is not from the corpus.
  void keep(Script script) {
    if (pool_.size() < config_.corpus.size() + kMaxPoolGrowth) return pool_.push_back(std::move(script));
    pool_[config_.corpus.size() + random_.below(kMaxPoolGrowth)] = std::move(script);
  }

  // Adds random injections at locations from `trace`.
  void add_injections(Script& script, const std::vector<std::vector<Location>>& trace) {
    for (uint64_t count = 1 + random_.below(kMaxInjections); count > 0; --count) {
      const size_t run = random_.below(trace.size());
      if (trace[run].empty()) continue;
      Injection injection;
      injection.at = draw_location(trace[run]);
      injection.effect = draw_effect(injection.at.point);
      if (injection.effect == Effect::preempt) injection.rank = static_cast<uint32_t>(random_.below(4));
      script.runs[run].injections.push_back(std::move(injection));
    }
  }

 private:
  Script draw_new() {
    Script script;
    script.seed = random_.next() >> 32;
    script.traits = draw_traits();
    draw_focus();
    const uint64_t runs = script.has(Trait::restarts) ? 2 + random_.below(2) : 1;
    for (uint64_t run = 0; run < runs; ++run) {
      script.runs.push_back(draw_run(script));
      if (run > 0 && random_.below(4) == 0) script.runs.back().before.push_back(draw_event(script));
    }
    return script;
  }

  // Returns a script from the pool, usually extended by a step and sometimes by a trait or a thread.
  Script draw_mutated() {
    const bool from_corpus = !config_.corpus.empty() && random_.below(2) == 0;
    Script script = pool_[random_.below(from_corpus ? config_.corpus.size() : pool_.size())];
    if (script.steps() >= kMaxSteps || random_.below(4) == 0) return script;  // new injections may be enough
    draw_focus();
    if (random_.below(3) == 0) script.traits |= draw_traits() & ~bit(Trait::restarts);
    ScriptRun& run = script.runs[random_.below(script.runs.size())];
    if (run.threads.empty() || random_.below(3) == 0) run.threads.emplace_back();
    std::vector<Step>& steps = run.threads[random_.below(run.threads.size())];
    const size_t at = random_.below(steps.size() + 1);
    const size_t thread = static_cast<size_t>(&steps - run.threads.data()) + 1;
    for (Injection& injection : run.injections) {
      if (injection.at.thread == thread && injection.at.step >= at) ++injection.at.step;
    }
    steps.insert(steps.begin() + static_cast<std::ptrdiff_t>(at), draw_step(script));
    if (random_.below(4) == 0) run.late_background = !run.late_background;
    if (random_.below(4) == 0) run.closes = !run.closes;
    return script;
  }

  // Draws a point first and then one of its visits. Otherwise rarely visited points, which have most of the races,
  // would almost never be chosen.
  Location draw_location(const std::vector<Location>& trace) {
    std::vector<std::string_view> points;
    for (const Location& location : trace) {
      if (std::ranges::find(points, location.point) == points.end()) points.push_back(location.point);
    }
    const std::string_view point = points[random_.below(points.size())];
    std::vector<const Location*> locations;
    for (const Location& location : trace) {
      if (location.point == point) locations.push_back(&location);
    }
    return *locations[random_.below(locations.size())];
  }

  static constexpr WorkloadConfig kWorkload{.hot_files = 3,
                                            .cold_files = 2,
                                            .hot_per_mille = 850,
                                            .mutations_per_mille = 450,
                                            .subtrees_per_mille = 250,
                                            .bypass_per_mille = 10};

  uint32_t draw_traits() {
    uint32_t traits = 0;
    for (size_t trait = 0; trait < kTraitCount; ++trait) {
      if (random_.below(4) == 0) traits |= 1U << trait;
    }
    if ((traits & bit(Trait::near)) != 0) traits |= bit(Trait::remote);
    return traits;
  }

  ScriptRun draw_run(const Script& script) {
    ScriptRun run;
    for (uint64_t thread = 1 + random_.below(3); thread > 0; --thread) {
      std::vector<Step>& steps = run.threads.emplace_back();
      for (uint64_t step = 1 + random_.below(4); step > 0; --step) steps.push_back(draw_step(script));
    }
    const bool abnormal_start = script.has(Trait::restarts) && random_.below(4) == 0;
    if (abnormal_start) run.start_mode = random_.below(2) == 0 ? StartMode::bypassed : StartMode::cache_off;
    run.late_background = random_.below(2) == 0;
    run.closes = random_.below(3) != 0;
    return run;
  }

  // Restricts the script to a few kinds of operation, mostly on one file and its directory. This makes conflicts far
  // more likely than uniform choices do (swarm testing; Groce et al., ISSTA 2012).
  void draw_focus() {
    kinds_ = 0;
    for (int kind = 0; kind < 5; ++kind) kinds_ |= 1U << static_cast<uint32_t>(workload_.next().kind);
    const std::vector<size_t>& files = random_.below(8) == 0 ? layout_.cold_files() : layout_.hot_files();
    file_ = files[random_.below(files.size())];
  }

  Operation draw_operation() {
    constexpr int kMaxTries = 200;
    Operation op = workload_.next();
    for (int i = 0; i < kMaxTries && (kinds_ & 1U << static_cast<uint32_t>(op.kind)) == 0; ++i) op = workload_.next();
    op.number >>= 48;
    const auto is_file = [&](size_t path) { return oracle_.subtree_end(path) == path + 1; };
    if (random_.below(5) != 0) op.path = is_file(op.path) ? file_ : oracle_.parent(file_);
    return op;
  }

  Step draw_step(const Script& script) {
    Step step;
    if (random_.below(5) == 0) return draw_event(script);
    step.op = draw_operation();
    return step;
  }

  // Draws a step that is not a file system operation.
  Step draw_event(const Script& script) {
    Step step;
    std::vector<StepKind> kinds = {StepKind::drain,
                                   StepKind::apply_delayed_writes,
                                   StepKind::apply_delayed_mutations,
                                   StepKind::fail_over,
                                   StepKind::resurrect,
                                   StepKind::flush,
                                   StepKind::suspect,
                                   StepKind::evict};
    if (!script.has(Trait::remote)) kinds.push_back(StepKind::sweep);
    if (script.has(Trait::restarts)) {
      kinds.insert(kinds.end(), {StepKind::lose_writes, StepKind::provider_down, StepKind::provider_up});
    }
    if (script.has(Trait::two_nodes)) kinds.push_back(StepKind::trim_log);
    if (script.has(Trait::expires) || script.revalidates()) {
      kinds.insert(kinds.end(), {StepKind::wait, StepKind::external_edit, StepKind::external_edit});
    }
    step.kind = kinds[random_.below(kinds.size())];
    if (step.kind == StepKind::external_edit) {
      step.op.path = layout_.hot_files()[random_.below(layout_.hot_files().size())];
    }
    const bool takes_number = step.kind == StepKind::external_edit || step.kind == StepKind::fail_over ||
                              step.kind == StepKind::lose_writes || step.kind == StepKind::resurrect;
    if (takes_number) step.op.number = 1 + random_.below(8);
    constexpr std::array kWaitsMs{200, 900, 1'100};
    if (step.kind == StepKind::wait) step.op.number = kWaitsMs[random_.below(kWaitsMs.size())];
    return step;
  }

  Effect draw_effect(std::string_view point) {
    constexpr std::array kCallFaults{Effect::fail, Effect::lose_request, Effect::lose_response, Effect::delay};
    const bool is_call = point == kPutPoint || point == kErasePoint || point == kChangePoint;
    if (is_call && random_.below(4) != 0) return kCallFaults[random_.below(kCallFaults.size())];
    if ((point == kGetPoint || point == kReadPoint) && random_.below(4) == 0) return Effect::fail;
    return random_.below(3) == 0 ? Effect::suspend : Effect::preempt;
  }

  const SearchConfig& config_;
  std::vector<Script> pool_;  // begins with the corpus
  Random random_;
  Oracle oracle_;
  const Layout layout_;
  Workload workload_;
  uint32_t kinds_ = 0;  // mask of the operation kinds in the current script
  size_t file_ = 0;     // the target of most operations
};
static_assert(kOpKindCount <= 32);

std::optional<Finding> find_violation(const Script& script) {
  Result<SimulationReport> report = simulate(script);
  if (!report || !report->violation) return std::nullopt;
  return Finding{script, *std::move(report->violation)};
}

// Removes runs, threads, steps, injections and traits one at a time, as long as the script still fails.
class Shrinker {
 public:
  explicit Shrinker(Finding found) : best_(std::move(found)) {}

  Finding run() {
    bool shorter = true;
    while (shorter) {
      shorter = drop_runs();
      shorter |= drop_threads();
      shorter |= drop_steps();
      shorter |= drop_injections();
      shorter |= drop_traits();
    }
    return std::move(best_);
  }

 private:
  bool keep_if_failing(const Script& candidate) {
    std::optional<Finding> found = find_violation(candidate);
    if (!found) return false;
    best_ = *std::move(found);
    return true;
  }
  bool drop_runs() {
    bool shrunk = false;
    for (size_t run = best_.script.runs.size(); run-- > 0 && best_.script.runs.size() > 1;) {
      Script candidate = best_.script;
      candidate.runs.erase(candidate.runs.begin() + static_cast<std::ptrdiff_t>(run));
      shrunk |= keep_if_failing(candidate);
    }
    return shrunk;
  }
  bool drop_threads() {
    bool shrunk = false;
    for (size_t run = 0; run < best_.script.runs.size(); ++run) {
      for (size_t thread = best_.script.runs[run].threads.size(); thread-- > 0;) {
        Script candidate = best_.script;
        ScriptRun& edited = candidate.runs[run];
        edited.threads.erase(edited.threads.begin() + static_cast<std::ptrdiff_t>(thread));
        std::erase_if(edited.injections, [&](const Injection& injection) { return injection.at.thread == thread + 1; });
        for (Injection& injection : edited.injections) injection.at.thread -= injection.at.thread > thread + 1 ? 1 : 0;
        shrunk |= keep_if_failing(candidate);
      }
    }
    return shrunk;
  }
  bool drop_steps() {
    bool shrunk = false;
    for (size_t run = 0; run < best_.script.runs.size(); ++run) {
      for (size_t thread = 0; thread < best_.script.runs[run].threads.size(); ++thread) {
        for (size_t step = best_.script.runs[run].threads[thread].size(); step-- > 0;) {
          shrunk |= keep_if_failing(without_step(run, thread, step));
        }
      }
      for (size_t step = best_.script.runs[run].before.size(); step-- > 0;) {
        Script candidate = best_.script;
        std::vector<Step>& before = candidate.runs[run].before;
        before.erase(before.begin() + static_cast<std::ptrdiff_t>(step));
        shrunk |= keep_if_failing(candidate);
      }
    }
    return shrunk;
  }
  Script without_step(size_t run, size_t thread, size_t step) const {
    Script candidate = best_.script;
    ScriptRun& edited = candidate.runs[run];
    edited.threads[thread].erase(edited.threads[thread].begin() + static_cast<std::ptrdiff_t>(step));
    std::erase_if(edited.injections, [&](const Injection& injection) {
      return injection.at.thread == thread + 1 && injection.at.step == step;
    });
    for (Injection& injection : edited.injections) {
      if (injection.at.thread == thread + 1 && injection.at.step > step) --injection.at.step;
    }
    return candidate;
  }
  bool drop_injections() {
    bool shrunk = false;
    for (size_t run = 0; run < best_.script.runs.size(); ++run) {
      for (size_t injection = best_.script.runs[run].injections.size(); injection-- > 0;) {
        Script candidate = best_.script;
        std::vector<Injection>& injections = candidate.runs[run].injections;
        injections.erase(injections.begin() + static_cast<std::ptrdiff_t>(injection));
        shrunk |= keep_if_failing(candidate);
      }
    }
    return shrunk;
  }
  bool drop_traits() {
    bool shrunk = false;
    for (size_t trait = 0; trait < kTraitCount; ++trait) {
      if (!best_.script.has(static_cast<Trait>(trait))) continue;
      Script candidate = best_.script;
      candidate.traits &= ~(1U << trait);
      shrunk |= keep_if_failing(candidate);
    }
    return shrunk;
  }

  Finding best_;
};

}  // namespace

Result<SearchReport> search_scripts(const SearchConfig& config) {
  SearchReport report;
  ScriptGenerator generator(config);
  InterleavingCoverage coverage;
  while (report.scripts_run < config.max_scripts && !config.deadline.expired()) {
    const Script unperturbed = generator.draw();
    std::vector<std::vector<Location>> trace;
    for (uint64_t variation = 0; variation < kVariations; ++variation, ++report.scripts_run) {
      Script script = unperturbed;
      if (variation > 0) generator.add_injections(script, trace);
      RAGFS_ASSIGN_OR_RETURN(SimulationReport simulated, simulate(script));
      if (simulated.violation) {
        report.steps_before_shrinking = script.steps();
        report.found = Shrinker({std::move(script), *std::move(simulated.violation)}).run();
        return report;
      }
      if (coverage.add(script, simulated)) generator.keep(script);
      if (variation == 0) trace = std::move(simulated.trace);
    }
  }
  return report;
}

Result<SearchReport> search_outlines(std::vector<Script> outlines, uint64_t seed, Deadline deadline) {
  if (outlines.empty()) return SearchReport();
  SearchConfig config;
  config.seed = seed;
  config.max_scripts = UINT64_MAX;
  config.deadline = deadline;
  config.corpus = std::move(outlines);
  config.corpus_only = true;
  return search_scripts(config);
}

}  // namespace ragfs::stress

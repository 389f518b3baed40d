#include "tools/stress/script_search.h"

#include <algorithm>
#include <array>
#include <utility>

#include "tools/stress/interleaving_coverage.h"
#include "tools/stress/random.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kTellings = 12;  // of one script, with other incidents each time
constexpr uint64_t kMaxIncidents = 4;
constexpr size_t kMaxSteps = 14;     // of a script that grows
constexpr size_t kMaxKept = 10'000;  // scripts to go on from, beside those known before

class Writer {
 public:
  explicit Writer(const SearchConfig& config)
      : config_(config),
        pool_(config.corpus),
        random_(config.seed),
        layout_(script_layout(oracle_)),
        workload_(kWorkload, layout_, mix64(config.seed ^ 0x5)) {}

  Script draw() {
    const bool is_new = pool_.empty() || (!config_.corpus_only && random_.below(4) == 0);
    return is_new ? draw_new() : draw_changed();
  }

  // To go on from.
  void keep(Script script) {
    if (pool_.size() < config_.corpus.size() + kMaxKept) return pool_.push_back(std::move(script));
    pool_[config_.corpus.size() + random_.below(kMaxKept)] = std::move(script);
  }

  // Incidents at places that the script's threads pass.
  void add_incidents(Script& script, const std::vector<std::vector<Place>>& passed) {
    for (uint64_t count = 1 + random_.below(kMaxIncidents); count > 0; --count) {
      const size_t run = random_.below(passed.size());
      if (passed[run].empty()) continue;
      Incident incident;
      incident.at = draw_place(passed[run]);
      incident.what = draw_happening(incident.at.point);
      if (incident.what == Happens::falls_back) incident.rank = static_cast<uint32_t>(random_.below(4));
      script.runs[run].incidents.push_back(std::move(incident));
    }
  }

 private:
  Script draw_new() {
    Script script;
    script.seed = random_.next() >> 32;
    script.traits = draw_traits();
    draw_cast();
    const uint64_t runs = script.has(Trait::restarts) ? 2 + random_.below(2) : 1;
    for (uint64_t run = 0; run < runs; ++run) {
      script.runs.push_back(draw_run(script));
      if (run > 0 && random_.below(4) == 0) script.runs.back().before.push_back(draw_event(script));
    }
    return script;
  }

  // One of the pool, as a rule with a trait, a step or a thread more.
  Script draw_changed() {
    const bool from_known = !config_.corpus.empty() && random_.below(2) == 0;
    Script script = pool_[random_.below(from_known ? config_.corpus.size() : pool_.size())];
    if (script.steps() >= kMaxSteps || random_.below(4) == 0) return script;  // other incidents may be enough
    draw_cast();
    if (random_.below(3) == 0) script.traits |= draw_traits() & ~bit(Trait::restarts);
    ScriptRun& run = script.runs[random_.below(script.runs.size())];
    if (run.threads.empty() || random_.below(3) == 0) run.threads.emplace_back();
    std::vector<Step>& steps = run.threads[random_.below(run.threads.size())];
    const size_t at = random_.below(steps.size() + 1);
    const size_t thread = static_cast<size_t>(&steps - run.threads.data()) + 1;
    for (Incident& incident : run.incidents) {
      if (incident.at.thread == thread && incident.at.step >= at) ++incident.at.step;
    }
    steps.insert(steps.begin() + static_cast<std::ptrdiff_t>(at), draw_step(script));
    if (random_.below(4) == 0) run.late_background = !run.late_background;
    if (random_.below(4) == 0) run.closes = !run.closes;
    return script;
  }

  // First the point, then one of its passes: else the rare points, where most races are, hardly ever come.
  Place draw_place(const std::vector<Place>& passed) {
    std::vector<std::string_view> points;
    for (const Place& place : passed) {
      if (std::ranges::find(points, place.point) == points.end()) points.push_back(place.point);
    }
    const std::string_view point = points[random_.below(points.size())];
    std::vector<const Place*> places;
    for (const Place& place : passed) {
      if (place.point == point) places.push_back(&place);
    }
    return *places[random_.below(places.size())];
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
    const auto needs = [&](Trait one, Trait other) {
      if ((traits & bit(one)) != 0) traits |= bit(other);
    };
    needs(Trait::near, Trait::remote);
    needs(Trait::returns, Trait::remote);
    needs(Trait::returns, Trait::expires);
    return traits;
  }

  ScriptRun draw_run(const Script& script) {
    ScriptRun run;
    for (uint64_t thread = 1 + random_.below(3); thread > 0; --thread) {
      std::vector<Step>& steps = run.threads.emplace_back();
      for (uint64_t step = 1 + random_.below(4); step > 0; --step) steps.push_back(draw_step(script));
    }
    const bool odd = script.has(Trait::restarts) && random_.below(4) == 0;
    if (odd) run.begins = random_.below(2) == 0 ? Begins::bypassed : Begins::cache_off;
    run.late_background = random_.below(2) == 0;
    run.closes = random_.below(3) != 0;
    return run;
  }

  // Each script has a few kinds of operations, most of them on one file and where it lies ("swarm testing", Groce et
  // al., ISSTA 2012): those that have to meet do so far more often than if everything were drawn each time.
  void draw_cast() {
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

  // Something that is no operation of the cache.
  Step draw_event(const Script& script) {
    Step step;
    std::vector<StepKind> kinds = {StepKind::settle,    StepKind::land,      StepKind::land_change,
                                   StepKind::fail_over, StepKind::new_epoch, StepKind::evict};
    if (!script.has(Trait::remote)) kinds.push_back(StepKind::sweep);
    if (script.has(Trait::restarts)) kinds.insert(kinds.end(), {StepKind::lose_writes, StepKind::down, StepKind::up});
    if (script.has(Trait::returns)) kinds.push_back(StepKind::come_back);
    if (script.has(Trait::expires) || script.has(Trait::revalidate)) {
      kinds.insert(kinds.end(), {StepKind::wait, StepKind::edit, StepKind::edit});
    }
    step.kind = kinds[random_.below(kinds.size())];
    if (step.kind == StepKind::edit) step.op.path = layout_.hot_files()[random_.below(layout_.hot_files().size())];
    const bool counts = step.kind == StepKind::edit || step.kind == StepKind::fail_over ||
                        step.kind == StepKind::lose_writes || step.kind == StepKind::come_back;
    if (counts) step.op.number = 1 + random_.below(8);
    constexpr std::array kWaitsMs{200, 900, 1'100};
    if (step.kind == StepKind::wait) step.op.number = kWaitsMs[random_.below(kWaitsMs.size())];
    return step;
  }

  Happens draw_happening(std::string_view point) {
    constexpr std::array kOfCalls{Happens::fails, Happens::is_lost, Happens::answer_is_lost, Happens::lands_late};
    const bool is_call = point == kPutPoint || point == kErasePoint || point == kChangePoint;
    if (is_call && random_.below(4) != 0) return kOfCalls[random_.below(kOfCalls.size())];
    if ((point == kGetPoint || point == kAskPoint) && random_.below(4) == 0) return Happens::fails;
    return random_.below(3) == 0 ? Happens::stands : Happens::falls_back;
  }

  const SearchConfig& config_;
  std::vector<Script> pool_;  // those known before are its first
  Random random_;
  Oracle oracle_;
  const Layout layout_;
  Workload workload_;
  uint32_t kinds_ = 0;  // of operations in this script, a bit each
  size_t file_ = 0;     // that most of them are about
};
static_assert(kOpKindCount <= 32);

std::optional<Finding> told(const Script& script) {
  Result<SimulationReport> report = simulate(script);
  if (!report || !report->violation) return std::nullopt;
  return Finding{script, *std::move(report->violation)};
}

// Leaves out what the failure can do without, one thing after the other: runs, threads, steps, incidents, traits.
class Shrinker {
 public:
  explicit Shrinker(Finding found) : best_(std::move(found)) {}

  Finding run() {
    bool shorter = true;
    while (shorter) {
      shorter = drop_runs();
      shorter |= drop_threads();
      shorter |= drop_steps();
      shorter |= drop_incidents();
      shorter |= drop_traits();
    }
    return std::move(best_);
  }

 private:
  bool keep_if_wrong(const Script& candidate) {
    std::optional<Finding> found = told(candidate);
    if (!found) return false;
    best_ = *std::move(found);
    return true;
  }
  bool drop_runs() {
    bool any = false;
    for (size_t run = best_.script.runs.size(); run-- > 0 && best_.script.runs.size() > 1;) {
      Script candidate = best_.script;
      candidate.runs.erase(candidate.runs.begin() + static_cast<std::ptrdiff_t>(run));
      any |= keep_if_wrong(candidate);
    }
    return any;
  }
  bool drop_threads() {
    bool any = false;
    for (size_t run = 0; run < best_.script.runs.size(); ++run) {
      for (size_t thread = best_.script.runs[run].threads.size(); thread-- > 0;) {
        Script candidate = best_.script;
        ScriptRun& at = candidate.runs[run];
        at.threads.erase(at.threads.begin() + static_cast<std::ptrdiff_t>(thread));
        std::erase_if(at.incidents, [&](const Incident& incident) { return incident.at.thread == thread + 1; });
        for (Incident& incident : at.incidents) incident.at.thread -= incident.at.thread > thread + 1 ? 1 : 0;
        any |= keep_if_wrong(candidate);
      }
    }
    return any;
  }
  bool drop_steps() {
    bool any = false;
    for (size_t run = 0; run < best_.script.runs.size(); ++run) {
      for (size_t thread = 0; thread < best_.script.runs[run].threads.size(); ++thread) {
        for (size_t step = best_.script.runs[run].threads[thread].size(); step-- > 0;) {
          any |= keep_if_wrong(without_step(run, thread, step));
        }
      }
      for (size_t step = best_.script.runs[run].before.size(); step-- > 0;) {
        Script candidate = best_.script;
        std::vector<Step>& before = candidate.runs[run].before;
        before.erase(before.begin() + static_cast<std::ptrdiff_t>(step));
        any |= keep_if_wrong(candidate);
      }
    }
    return any;
  }
  Script without_step(size_t run, size_t thread, size_t step) const {
    Script candidate = best_.script;
    ScriptRun& at = candidate.runs[run];
    at.threads[thread].erase(at.threads[thread].begin() + static_cast<std::ptrdiff_t>(step));
    std::erase_if(at.incidents, [&](const Incident& incident) {
      return incident.at.thread == thread + 1 && incident.at.step == step;
    });
    for (Incident& incident : at.incidents) {
      if (incident.at.thread == thread + 1 && incident.at.step > step) --incident.at.step;
    }
    return candidate;
  }
  bool drop_incidents() {
    bool any = false;
    for (size_t run = 0; run < best_.script.runs.size(); ++run) {
      for (size_t incident = best_.script.runs[run].incidents.size(); incident-- > 0;) {
        Script candidate = best_.script;
        std::vector<Incident>& incidents = candidate.runs[run].incidents;
        incidents.erase(incidents.begin() + static_cast<std::ptrdiff_t>(incident));
        any |= keep_if_wrong(candidate);
      }
    }
    return any;
  }
  bool drop_traits() {
    bool any = false;
    for (size_t trait = 0; trait < kTraitCount; ++trait) {
      if (!best_.script.has(static_cast<Trait>(trait))) continue;
      Script candidate = best_.script;
      candidate.traits &= ~(1U << trait);
      any |= keep_if_wrong(candidate);
    }
    return any;
  }

  Finding best_;
};

}  // namespace

Result<SearchReport> search_scripts(const SearchConfig& config) {
  SearchReport report;
  Writer writer(config);
  Meetings meetings;
  while (report.scripts_run < config.max_scripts && !config.deadline.expired()) {
    const Script plain = writer.draw();
    std::vector<std::vector<Place>> passed;
    for (uint64_t telling = 0; telling < kTellings; ++telling, ++report.scripts_run) {
      Script script = plain;
      if (telling > 0) writer.add_incidents(script, passed);
      Result<SimulationReport> simulated = simulate(script);
      if (!simulated) return std::unexpected(std::move(simulated.error()));
      if (simulated->violation) {
        report.steps_before_shrinking = script.steps();
        report.found = Shrinker({std::move(script), *std::move(simulated->violation)}).run();
        return report;
      }
      if (meetings.add(script, *simulated)) writer.keep(script);
      if (telling == 0) passed = std::move(simulated->trace);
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

#include "tools/stress/simulation.h"

#include "ragfs/base/deterministic_scheduler.h"

#if defined(RAGFS_TEST_HOOKS)

#include <algorithm>
#include <cstdlib>
#include <map>
#include <utility>

#include "ragfs/backends/mem/mem_file_system.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/thread.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/cache/recovery/recovery_manager.h"
#include "ragfs/clock.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tools/stress/executor.h"
#include "tools/stress/scratch.h"
#include "tools/stress/setting.h"
#include "tools/stress/simulated_provider.h"

namespace ragfs::stress {
namespace {

constexpr int64_t kMaxStopNs = 20'000 * kNsPerMs;  // then nothing else can go on
constexpr int64_t kMaxWaitMs = 60'000;
constexpr int64_t kSettleTimeoutMs = 10'000;

// Who goes first. A thread that fell back is between the others and whoever looks on.
constexpr int kPromptBackground = 1'000;
constexpr int kFirstThread = 900;  // the next ones less and less
constexpr int kFellBack = 100;     // and its rank
constexpr int kLookingOn = 50;
constexpr int kLateBackground = 10;

// One of the script's threads, or the cache's own all together.
struct Actor {
  size_t thread = 0;
  size_t step = 0;
  std::map<std::string, uint32_t, std::less<>> passed;
  bool stands = false;
  bool ended = false;
};

thread_local Actor* mine = nullptr;  // nullptr = a thread of the cache

WatchedFileSystem::Fault fate_of(std::optional<Happens> happens) {
  using Fault = WatchedFileSystem::Fault;
  switch (happens.value_or(Happens::falls_back)) {
    case Happens::fails: return Fault::fail_before;
    case Happens::is_lost: return Fault::timeout_lost;
    case Happens::answer_is_lost: return Fault::fail_after;
    case Happens::lands_late: return Fault::timeout_delayed;
    default: return Fault::none;
  }
}

ProviderCapabilities capabilities_of(const Script& script) {
  ProviderCapabilities capabilities;
  capabilities.zero_copy = capabilities.enumerates = !script.has(Trait::remote);
  capabilities.may_resurrect = script.has(Trait::returns);
  return capabilities;
}

CoherenceConfig domain_config(const Script& script) {
  CoherenceConfig config;
  if (script.has(Trait::expires)) config.default_ttl_ms = kScriptAgeMs;
  config.guard.failures_to_open = 1'000'000;  // the protocol is to meet the faults
  config.sweep_interval_ms = 0;
  config.retry_first_ms = 10;
  config.hot_keys = false;
  config.verify_inherited = script.has(Trait::revalidate);
  config.table = {.max_path_records = 64, .max_subtree_records = 64, .max_marked_keys = 64};
  if (script.has(Trait::small)) config.table = {.max_path_records = 8, .max_subtree_records = 1, .max_marked_keys = 4};
  return config;
}

CachedMountConfig mount_config(const Script& script) {
  CachedMountConfig config;
  if (script.has(Trait::revalidate)) config.revalidate_ms = kScriptAgeMs;
  if (script.has(Trait::absences)) {
    config.policy.negative_ttl_ms = kScriptAgeMs;
    config.policy.negative_names = {".abstract.md", ".overview.md", "d0", "d1", "hot"};
  }
  return config;
}

class Simulation {
 public:
  explicit Simulation(const Script& script)
      : script_(script), scheduler_(script.seed), layout_(script_layout(oracle_)) {
    scheduler_.set_priority(kLookingOn);
    mine = &onlooker_;
  }
  ~Simulation() {
    PausePoints::clear();
    mine = nullptr;
  }
  Simulation(const Simulation&) = delete;
  Simulation& operator=(const Simulation&) = delete;

  Result<SimulationReport> run() {
    if (auto made = make_world(); !made) return std::unexpected(made.error());
    PausePoints::set_observer([this](std::string_view point) { (void)reach(point); });
    for (const ScriptRun& run : script_.runs) {
      simulate_run(run);
      if (report_.violation) break;
    }
    PausePoints::clear();
    report_.switches = scheduler_.switches();
    return std::move(report_);
  }

 private:
  Result<void> make_world();
  void begin(const ScriptRun& run);
  void simulate_run(const ScriptRun& run);
  void end(const ScriptRun& run);
  // Until each thread of the run has ended or stands.
  void look_on();
  void look_at_everything();
  void look_when_settled();
  void work(Actor& actor, const std::vector<Step>& steps);
  void take(const Step& step, size_t reader);
  void note(std::optional<Violation> violation);
  void end_old_edits();  // what was before them is wrong from now on
  // What happens at this place; the thread may have to stop there.
  std::optional<Happens> reach(std::string_view point);
  void stand(Actor& actor);

  const Script& script_;
  DeterministicScheduler scheduler_;
  Oracle oracle_;
  const Layout layout_;
  SimulationReport report_;
  Actor onlooker_{.thread = SIZE_MAX};
  std::shared_ptr<ScratchDirectory> scratch_;  // for the state of runs
  std::shared_ptr<WatchedFileSystem> backend_;
  std::shared_ptr<PlannedProvider> provider_;
  int64_t edits_end_ns_ = 0;  // when what was before the last edit stops being right; 0 = there was none

  // Of one run:
  const ScriptRun* now_ = nullptr;
  Actor background_;
  std::vector<std::unique_ptr<Actor>> actors_;
  std::vector<Thread> threads_;
  bool all_may_go_ = false;
  bool dead_ = false;  // killed: what its threads still do is not done
  std::unique_ptr<RecoveryManager> recovery_;
  std::shared_ptr<CoherenceDomain> domain_;
  std::shared_ptr<CachedFileSystem> cached_;
  std::unique_ptr<Executor> executor_;
};

Result<void> Simulation::make_world() {
  Result<std::unique_ptr<MemFileSystem>> memory = MemFileSystem::open({}, earlier_clock());
  if (!memory) return std::unexpected(std::move(memory.error()));
  const std::shared_ptr<FileSystem> files = *std::move(memory);
  if (auto seeded = seed_files(oracle_, layout_, *files); !seeded) return seeded;
  BackendFaults faults;
  faults.manual_delay = true;
  faults.late_apply_bound_ms = kScriptAgeMs;
  backend_ = std::make_shared<WatchedFileSystem>(files, oracle_, faults, 1);
  backend_->observe_all();
  backend_->set_plan([this](bool changes) {
    const std::optional<Happens> happens = reach(changes ? kChangePoint : kAskPoint);
    return dead_ ? WatchedFileSystem::Fault::fail_before : fate_of(happens);
  });
  provider_ = std::make_shared<PlannedProvider>([this](std::string_view point) { return reach(point); },
                                                capabilities_of(script_));
  if (!script_.has(Trait::restarts)) return {};
  auto scratch = ScratchDirectory::make();
  if (!scratch) return std::unexpected(std::move(scratch.error()));
  scratch_ = *std::move(scratch);
  return {};
}

// --- what happens at a point ---

void Simulation::stand(Actor& actor) {
  actor.stands = true;
  const int64_t longest_ns = scheduler_.monotonic_ns() + kMaxStopNs;
  while (!all_may_go_ && scheduler_.wait_for(&all_may_go_, longest_ns)) {
  }
  actor.stands = false;
}

std::optional<Happens> Simulation::reach(std::string_view point) {
  if (mine == &onlooker_ || now_ == nullptr || DeterministicScheduler::current() != &scheduler_) return std::nullopt;
  Actor& actor = mine != nullptr ? *mine : background_;
  const Place place{actor.thread, actor.step, std::string(point), ++actor.passed[std::string(point)]};
  report_.trace.back().push_back(place);
  std::optional<Happens> happens;
  for (const Incident& incident : now_->incidents) {
    if (!(incident.at == place)) continue;
    if (incident.what == Happens::falls_back) {
      scheduler_.requeue(kFellBack + static_cast<int>(incident.rank));
    } else if (incident.what == Happens::stands) {
      stand(actor);
    } else {
      happens = incident.what;
    }
  }
  scheduler_.yield();
  return happens;
}

// --- the steps ---

void Simulation::note(std::optional<Violation> violation) {
  if (dead_) return;  // nobody got the answer
  if (violation && !report_.violation) report_.violation = std::move(violation);
}

void Simulation::take(const Step& step, size_t reader) {
  const uint64_t number = step.op.number;
  const bool asks_cache = step.kind == StepKind::operation || step.kind == StepKind::settle ||
                          step.kind == StepKind::sweep || step.kind == StepKind::new_epoch;
  if (asks_cache && domain_ == nullptr) return;
  switch (step.kind) {
    case StepKind::operation: return note(executor_->run(step.op, reader).violation);
    case StepKind::wait: return scheduler_.advance_ns(static_cast<int64_t>(number) * kNsPerMs);
    case StepKind::settle: return (void)domain_->invalidation_worker().drain(Deadline::in_ms(kSettleTimeoutMs));
    case StepKind::sweep: return (void)domain_->invalidation_worker().sweep();
    case StepKind::land: return provider_->land_all();
    case StepKind::land_change: return (void)backend_->apply_delayed();
    case StepKind::fail_over: return provider_->fail_over(number, false);
    case StepKind::lose_writes: return provider_->fail_over(number, true);
    case StepKind::come_back: return provider_->bring_back(number);
    case StepKind::evict: return provider_->evict();
    case StepKind::new_epoch: return domain_->new_epoch();
    case StepKind::down: return provider_->set_down(true);
    case StepKind::up: return provider_->set_down(false);
    case StepKind::edit: break;
  }
  const Path& path = oracle_.path(step.op.path);
  backend_->edit(path, content_of(path.text(), number));
  edits_end_ns_ = scheduler_.monotonic_ns() + kScriptAgeMs * kNsPerMs;
}

void Simulation::work(Actor& actor, const std::vector<Step>& steps) {
  mine = &actor;
  for (; actor.step < steps.size() && !report_.violation; ++actor.step) {
    scheduler_.set_priority(kFirstThread - static_cast<int>(actor.thread));
    actor.passed.clear();
    (void)reach(kBeginPoint);
    end_old_edits();
    take(steps[actor.step], actor.thread);
  }
  actor.ended = true;
}

void Simulation::end_old_edits() {
  if (edits_end_ns_ == 0 || scheduler_.monotonic_ns() <= edits_end_ns_) return;
  oracle_.end_older();
  edits_end_ns_ = 0;
}

void Simulation::look_at_everything() {
  end_old_edits();
  // In this order, since each may leave in the cache what the next would have asked the backend for.
  for (const OpKind kind : {OpKind::stat, OpKind::list, OpKind::read}) {
    for (size_t index = 1; index < oracle_.size() && !report_.violation; ++index) {
      Operation op;
      op.kind = kind;
      op.path = index;
      note(executor_->run(op, 0).violation);
    }
  }
}

// --- runs ---

void Simulation::begin(const ScriptRun& run) {
  provider_->cut_off(false);
  provider_->set_down(run.begins == Begins::bypassed);
  mine = nullptr;  // what is asked for here is the cache's business
  scheduler_.set_new_thread_priority(run.late_background ? kLateBackground : kPromptBackground);
  DomainStart start;
  if (script_.has(Trait::restarts)) {
    RecoveryConfig config;
    config.state_dir = scratch_->path();
    config.pointer_check_ms = 5'000;
    config.retry_ms = 50;
    config.off = run.begins == Begins::cache_off;
    recovery_ = std::make_unique<RecoveryManager>(config, provider_);
    (void)recovery_->lock_backend({hash64(backend_->traits().identity), {}});
    start = recovery_->start();
  }
  if (script_.has(Trait::near)) {
    EmbeddedConfig memory;
    memory.dram_bytes = uint64_t{1} << 20;
    start.near = EmbeddedProvider::create(memory).value();
  }
  domain_ = std::make_shared<CoherenceDomain>(domain_config(script_), provider_, Clock::system(), start);
  CachedMountConfig mount = mount_config(script_);
  mount.enabled = run.begins != Begins::cache_off;
  cached_ = std::make_shared<CachedFileSystem>(backend_, domain_, mount);
  if (recovery_) recovery_->attach(*domain_);
  executor_ =
      std::make_unique<Executor>(oracle_, std::vector<FileSystem*>{cached_.get()}, backend_->backend(), true, false);
  scheduler_.set_new_thread_priority(std::nullopt);
  mine = &onlooker_;
  scheduler_.set_priority(kLookingOn);
}

void Simulation::look_on() {
  const auto is_quiet = [](const auto& actor) { return actor->ended || actor->stands; };
  scheduler_.yield();
  for (int64_t wait_ms = 1; wait_ms < kMaxWaitMs && !std::ranges::all_of(actors_, is_quiet); wait_ms *= 2) {
    (void)scheduler_.wait_for(this, scheduler_.monotonic_ns() + wait_ms * kNsPerMs);
  }
}

void Simulation::look_when_settled() {
  look_at_everything();
  (void)domain_->invalidation_worker().drain(Deadline::in_ms(kSettleTimeoutMs));
  look_at_everything();
  provider_->land_all();
  look_at_everything();
}

void Simulation::simulate_run(const ScriptRun& run) {
  report_.trace.emplace_back();
  background_ = {};
  all_may_go_ = false;
  dead_ = false;
  for (const Step& step : run.before) take(step, 0);
  now_ = &run;
  begin(run);
  for (const std::vector<Step>& steps : run.threads) {
    actors_.push_back(std::make_unique<Actor>());
    Actor& actor = *actors_.back();
    actor.thread = actors_.size();
    scheduler_.set_new_thread_priority(kFirstThread - static_cast<int>(actor.thread));
    threads_.emplace_back([this, &actor, &steps] { work(actor, steps); });
  }
  scheduler_.set_new_thread_priority(std::nullopt);
  look_on();
  look_at_everything();
  end(run);
}

void Simulation::end(const ScriptRun& run) {
  const bool is_last = &run == &script_.runs.back();
  if (!is_last && run.closes && recovery_) {
    mine = nullptr;
    (void)recovery_->close(Deadline::in_ms(kSettleTimeoutMs));
    mine = &onlooker_;
    scheduler_.set_priority(kLookingOn);
  }
  dead_ = !is_last && !run.closes;
  provider_->cut_off(dead_);
  all_may_go_ = true;
  scheduler_.wake(&all_may_go_, SIZE_MAX);
  threads_.clear();
  actors_.clear();
  now_ = nullptr;
  provider_->set_down(false);
  if (is_last) look_when_settled();
  executor_.reset();
  cached_.reset();
  if (recovery_) recovery_->stop_thread();
  domain_.reset();
  recovery_.reset();
}

}  // namespace

Result<SimulationReport> simulate(const Script& script) {
  if (auto valid = script.validate(); !valid) return std::unexpected(std::move(valid.error()));
  return Simulation(script).run();
}

}  // namespace ragfs::stress

#else

namespace ragfs::stress {

Result<SimulationReport> simulate(const Script& /*script*/) {
  return fail(ErrorCode::not_supported, "this build has no pause points, and scripts need them");
}

}  // namespace ragfs::stress

#endif

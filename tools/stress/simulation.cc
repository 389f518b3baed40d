#include "tools/stress/simulation.h"

#include "ragfs/base/result_macros.h"
#include "tests/support/hooks/deterministic_scheduler.h"

#if defined(RAGFS_TEST_HOOKS)

#include <algorithm>
#include <cstdlib>
#include <map>
#include <utility>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/thread.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/clock.h"
#include "ragfs/coordination/invalidation_log.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"
#include "tools/stress/emulated_key_lister.h"
#include "tools/stress/executor.h"
#include "tools/stress/setting.h"
#include "tools/stress/shared_log.h"
#include "tools/stress/simulated_provider.h"

namespace ragfs::stress {
namespace {

constexpr int64_t kMaxSuspendNs = 20'000 * kNsPerMs;  // ends a suspension that blocks all other threads
constexpr size_t kScanPageKeys = 3;                   // so that directories span pages
constexpr int64_t kMaxWaitMs = 60'000;
constexpr int64_t kDrainTimeoutMs = 10'000;

// Scheduler priorities; the highest runs first. The driver is the thread that called simulate().
constexpr int kBackgroundPriority = 1'000;
constexpr int kScriptThreadPriority = 900;  // minus the thread number
constexpr int kPreemptedPriority = 100;     // plus the injection's rank
constexpr int kDriverPriority = 50;
constexpr int kLateBackgroundPriority = 10;

// The state of one script thread, or of all background threads together.
struct Actor {
  size_t thread = 0;
  size_t step = 0;
  std::map<std::string, uint32_t, std::less<>> visits;
  bool suspended = false;
  bool finished = false;
  int64_t step_began_ns = 0;
};

// A write that reached the backend after its intent may have expired. Readers no longer bypass the cache, so they may
// get the old state until the write returns. The guarantee allows this.
struct OverdueWrite {
  size_t thread = 0;
  uint64_t applied = 0;            // the oracle's sequence number at the end of the backend's change
  uint64_t returned = UINT64_MAX;  // and after the write has returned
};

struct Node {
  std::shared_ptr<CacheCore> core;
  std::shared_ptr<CachedFileSystem> cached;
  std::unique_ptr<Executor> executor;
};

thread_local Actor* current_actor = nullptr;  // nullptr on background threads

WatchedFileSystem::Fault backend_fault(std::optional<Effect> effect) {
  using Fault = WatchedFileSystem::Fault;
  switch (effect.value_or(Effect::preempt)) {
    case Effect::fail: return Fault::fail_before;
    case Effect::lose_request: return Fault::timeout_lost;
    case Effect::lose_response: return Fault::fail_after;
    case Effect::delay: return Fault::timeout_delayed;
    default: return Fault::none;
  }
}

ProviderCapabilities capabilities_of(const Script& script) {
  ProviderCapabilities capabilities;
  capabilities.zero_copy = capabilities.enumerates = !script.has(Trait::remote);
  return capabilities;
}

CacheCoreConfig core_config(const Script& script) {
  CacheCoreConfig config;
  if (script.has(Trait::expires)) config.default_ttl_ms = kScriptAgeMs;
  config.guard.failures_to_open = 1'000'000;  // keep the circuit breaker closed, so that faults reach the protocol
  config.invalidation.sweep_interval_ms = 0;
  config.invalidation.retry_first_ms = 10;
  config.hot_keys = false;
  return config;
}

MountCacheConfig mount_config(const Script& script) {
  MountCacheConfig config;
  if (script.revalidates()) config.revalidate_ms = kScriptAgeMs;
  config.exclusive = script.has(Trait::exclusive);
  if (script.has(Trait::negative_cache)) {
    config.policy.negative_ttl_ms = kScriptAgeMs;
    config.policy.negative_names = {".abstract.md", ".overview.md", "d0", "d1", "hot"};
  }
  return config;
}

class Simulation {
 public:
  explicit Simulation(const Script& script)
      : script_(script), scheduler_(script.seed), layout_(script_layout(oracle_)) {
    scheduler_.set_priority(kDriverPriority);
    current_actor = &driver_;
    oracle_.allow_stale_if(std::bind_front(&Simulation::missed_only_overdue_writes, this));
  }
  ~Simulation() {
    PausePoints::clear();
    current_actor = nullptr;
  }
  Simulation(const Simulation&) = delete;
  Simulation& operator=(const Simulation&) = delete;

  Result<SimulationReport> run() {
    RAGFS_RETURN_IF_ERROR(create_backend_and_provider());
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
  Result<void> create_backend_and_provider();
  Node start_node(const ScriptRun& run);
  void start_process(const ScriptRun& run);
  void simulate_run(const ScriptRun& run);
  void stop_process(const ScriptRun& run);
  // Waits until every script thread has finished or is suspended.
  void wait_for_threads();
  void verify_all_paths();
  void verify_after_drain();
  // In an exclusive mount, the reads of old entries must make all external edits visible.
  void verify_after_checks();
  void run_thread(Actor& actor, const std::vector<Step>& steps);
  void run_step(const Step& step, size_t reader);
  void record_violation(std::optional<Violation> violation);
  bool missed_only_overdue_writes(const Violation& stale) const;
  // Once kScriptAgeMs has passed since the last external edit, makes the oracle reject the older content.
  void expire_external_edits();
  // Records a visit to `point`, pauses the thread if the script says so, and returns the fault to inject, if any.
  std::optional<Effect> reach(std::string_view point);
  void suspend(Actor& actor);

  const Script& script_;
  DeterministicScheduler scheduler_;
  Oracle oracle_;
  const Layout layout_;
  SimulationReport report_;
  Actor driver_{.thread = SIZE_MAX};
  std::shared_ptr<WatchedFileSystem> backend_;
  std::shared_ptr<SimulatedProvider> provider_;
  int64_t edits_expire_ns_ = 0;  // when reads must reflect the last external edit; 0 = none pending
  bool has_external_edit_ = false;
  std::vector<OverdueWrite> overdue_writes_;

  // State of the current run.
  const ScriptRun* current_run_ = nullptr;
  Actor background_;
  std::vector<std::unique_ptr<Actor>> actors_;
  std::vector<Thread> threads_;
  bool resume_all_ = false;
  bool killed_ = false;             // the remaining calls of the process have no effect
  std::shared_ptr<SharedLog> log_;  // nullptr with one node
  std::vector<Node> nodes_;
};

Result<void> Simulation::create_backend_and_provider() {
  RAGFS_ASSIGN_OR_RETURN(auto memory, as_file_system(MemBackend::open({}, backdated_clock())));
  const std::shared_ptr<FileSystem> files = std::move(memory);
  RAGFS_RETURN_IF_ERROR(seed_files(oracle_, layout_, *files));
  BackendFaults faults;
  faults.manual_delay = true;
  faults.recursive_listing = script_.has(Trait::scans);
  faults.late_apply_bound_ms = kScriptAgeMs;
  backend_ = std::make_shared<WatchedFileSystem>(files, oracle_, faults, 1);
  backend_->observe_all();
  backend_->set_plan([this](bool is_mutating) {
    using Fault = WatchedFileSystem::Fault;
    const std::optional<Effect> effect = reach(is_mutating ? kChangePoint : kReadPoint);
    const Fault fault = killed_ ? Fault::fail_before : backend_fault(effect);
    if (is_mutating && (fault == Fault::none || fault == Fault::fail_after) && current_actor != nullptr &&
        scheduler_.monotonic_ns() - current_actor->step_began_ns >= kIntentTtlMs * kNsPerMs) {
      // The change follows without a thread switch, and takes one sequence number for its start and one for its end.
      overdue_writes_.push_back({.thread = current_actor->thread, .applied = oracle_.now() + 2});
    }
    return fault;
  });
  provider_ = std::make_shared<SimulatedProvider>([this](std::string_view point) { return reach(point); },
                                                  capabilities_of(script_));
  return {};
}

// Injections.

void Simulation::suspend(Actor& actor) {
  actor.suspended = true;
  const int64_t deadline_ns = scheduler_.monotonic_ns() + kMaxSuspendNs;
  while (!resume_all_ && scheduler_.wait_for(&resume_all_, deadline_ns)) {
  }
  actor.suspended = false;
}

std::optional<Effect> Simulation::reach(std::string_view point) {
  if (current_actor == &driver_ || current_run_ == nullptr || DeterministicScheduler::current() != &scheduler_) {
    return std::nullopt;
  }
  Actor& actor = current_actor != nullptr ? *current_actor : background_;
  const Location location{actor.thread, actor.step, std::string(point), ++actor.visits[std::string(point)]};
  report_.trace.back().push_back(location);
  std::optional<Effect> effect;
  for (const Injection& injection : current_run_->injections) {
    if (!(injection.at == location)) continue;
    if (injection.effect == Effect::preempt) {
      scheduler_.requeue(kPreemptedPriority + static_cast<int>(injection.rank));
    } else if (injection.effect == Effect::suspend) {
      suspend(actor);
    } else {
      effect = injection.effect;
    }
  }
  scheduler_.yield();
  return effect;
}

// Steps.

void Simulation::record_violation(std::optional<Violation> violation) {
  if (killed_) return;  // a killed process returns no results
  if (!report_.violation) report_.violation = std::move(violation);
}

bool Simulation::missed_only_overdue_writes(const Violation& stale) const {
  const auto was_in_progress = [&](uint64_t change) {
    const auto write = std::ranges::find(overdue_writes_, change, &OverdueWrite::applied);
    return write != overdue_writes_.end() && stale.start < write->returned;
  };
  return std::ranges::all_of(stale.missed, was_in_progress);
}

void Simulation::run_step(const Step& step, size_t reader) {
  const uint64_t number = step.op.number;
  const bool needs_cache = step.kind == StepKind::operation || step.kind == StepKind::drain ||
                           step.kind == StepKind::sweep || step.kind == StepKind::flush ||
                           step.kind == StepKind::suspect;
  if (needs_cache && nodes_.empty()) return;
  const Node* const node = needs_cache ? &nodes_[(reader + 1) % nodes_.size()] : nullptr;
  switch (step.kind) {
    case StepKind::operation: return record_violation(node->executor->run(step.op, reader).violation);
    case StepKind::wait: return scheduler_.advance_ns(static_cast<int64_t>(number) * kNsPerMs);
    case StepKind::drain: return (void)node->core->invalidation_worker().drain(Deadline::in_ms(kDrainTimeoutMs));
    case StepKind::sweep: return (void)node->core->invalidation_worker().sweep();
    case StepKind::apply_delayed_writes: return provider_->apply_delayed();
    case StepKind::apply_delayed_mutations: return (void)backend_->apply_delayed();
    case StepKind::fail_over: return provider_->fail_over(number, false);
    case StepKind::lose_writes: return provider_->fail_over(number, true);
    case StepKind::resurrect: return provider_->resurrect(number);
    case StepKind::evict: return provider_->evict();
    case StepKind::flush: return (void)node->core->flush();
    case StepKind::suspect: return node->cached->require_revalidation(PathView());
    case StepKind::trim_log: return log_ ? log_->trim() : void();
    case StepKind::provider_down: return provider_->set_down(true);
    case StepKind::provider_up: return provider_->set_down(false);
    case StepKind::external_edit: break;
  }
  const Path& path = oracle_.path(step.op.path);
  has_external_edit_ = true;
  backend_->edit(path, content_of(path.text(), number));
  edits_expire_ns_ = scheduler_.monotonic_ns() + kScriptAgeMs * kNsPerMs;
}

void Simulation::run_thread(Actor& actor, const std::vector<Step>& steps) {
  current_actor = &actor;
  for (; actor.step < steps.size() && !report_.violation; ++actor.step) {
    scheduler_.set_priority(kScriptThreadPriority - static_cast<int>(actor.thread));
    actor.visits.clear();
    (void)reach(kBeginPoint);
    expire_external_edits();
    actor.step_began_ns = scheduler_.monotonic_ns();
    run_step(steps[actor.step], actor.thread);
    for (OverdueWrite& write : overdue_writes_) {
      if (write.thread == actor.thread && write.returned == UINT64_MAX) write.returned = oracle_.advance();
    }
  }
  actor.finished = true;
}

void Simulation::expire_external_edits() {
  if (script_.has(Trait::exclusive)) return;  // time alone is not enough; see verify_after_checks()
  if (edits_expire_ns_ == 0 || scheduler_.monotonic_ns() <= edits_expire_ns_) return;
  oracle_.expire_old_versions();
  edits_expire_ns_ = 0;
}

void Simulation::verify_all_paths() {
  expire_external_edits();
  // The order matters, because each kind of operation may fill entries that the next kind reads.
  for (const OpKind kind : {OpKind::stat, OpKind::list, OpKind::read}) {
    for (size_t index = 1; index < oracle_.size() && !report_.violation; ++index) {
      Operation op;
      op.kind = kind;
      op.path = index;
      for (const Node& node : nodes_) record_violation(node.executor->run(op, 0).violation);
    }
  }
}

// Process runs.

Node Simulation::start_node(const ScriptRun& run) {
  std::shared_ptr<CacheProvider> near;
  if (script_.has(Trait::near)) {
    EmbeddedConfig memory;
    memory.dram_bytes = uint64_t{1} << 20;
    near = EmbeddedProvider::create(memory).value();
  }
  MountCacheConfig mount = mount_config(script_);
  mount.enabled = run.start_mode != StartMode::cache_off;
  mount.on_outside_change = [this](PathView path) {
    if (has_external_edit_) return;
    record_violation(Violation{.path = std::string(path.text()), .operation = "check", .kind = "false outside change"});
  };
  if (log_) mount.use.make_coordinator = std::bind_front(&SharedLog::join, log_);
  if (script_.has(Trait::scans)) {
    mount.key_lister = std::make_shared<EmulatedKeyLister>(backend_, kScanPageKeys);
    mount.scan_requests_per_minute = 60;
  }
  Node node;
  node.core = std::make_shared<CacheCore>(core_config(script_), provider_, Clock::system(), near);
  node.cached = std::make_shared<CachedFileSystem>(backend_, node.core, mount);
  node.executor = std::make_unique<Executor>(oracle_, std::vector<FileSystem*>{node.cached.get()}, backend_->backend(),
                                             /*backend_fails=*/true, /*strict=*/false);
  return node;
}

void Simulation::start_process(const ScriptRun& run) {
  provider_->set_client_dead(false);
  provider_->set_down(run.start_mode == StartMode::bypassed);
  current_actor = nullptr;  // attribute the startup calls to thread 0
  const int background = run.late_background ? kLateBackgroundPriority : kBackgroundPriority;
  scheduler_.set_new_thread_priority(background);
  scheduler_.set_new_thread_priority("ragfs-cleanup", background);  // InvalidationWorker starts its thread on demand
  if (script_.has(Trait::two_nodes)) {
    if (!log_) log_ = std::make_shared<SharedLog>();  // it outlives the run, as if a third node kept it
    nodes_.push_back(start_node(run));
  } else {
    // The log ended with the previous process. A call that lands after that is an outside change, and may be seen late.
    backend_->cancel_delayed();
  }
  nodes_.push_back(start_node(run));
  scheduler_.set_new_thread_priority(std::nullopt);
  current_actor = &driver_;
  scheduler_.set_priority(kDriverPriority);
}

void Simulation::wait_for_threads() {
  const auto is_idle = [](const auto& actor) { return actor->finished || actor->suspended; };
  scheduler_.yield();
  for (int64_t wait_ms = 1; wait_ms < kMaxWaitMs && !std::ranges::all_of(actors_, is_idle); wait_ms *= 2) {
    (void)scheduler_.wait_for(this, scheduler_.monotonic_ns() + wait_ms * kNsPerMs);
  }
}

void Simulation::verify_after_drain() {
  verify_all_paths();
  for (const Node& node : nodes_) (void)node.core->invalidation_worker().drain(Deadline::in_ms(kDrainTimeoutMs));
  verify_all_paths();
  provider_->apply_delayed();
  verify_all_paths();
}

void Simulation::verify_after_checks() {
  // Waiting lets a check from before an edit finish. While it runs, a read of its path starts no other.
  (void)scheduler_.wait_for(this, scheduler_.monotonic_ns() + 2 * kScriptAgeMs * kNsPerMs);
  verify_all_paths();
  (void)scheduler_.wait_for(this, scheduler_.monotonic_ns() + kScriptAgeMs / 2 * kNsPerMs);
  oracle_.expire_old_versions();
  verify_all_paths();
}

void Simulation::simulate_run(const ScriptRun& run) {
  report_.trace.emplace_back();
  background_ = {};
  resume_all_ = false;
  killed_ = false;
  for (const Step& step : run.before) run_step(step, 0);
  current_run_ = &run;
  start_process(run);
  for (const std::vector<Step>& steps : run.threads) {
    actors_.push_back(std::make_unique<Actor>());
    Actor& actor = *actors_.back();
    actor.thread = actors_.size();
    scheduler_.set_new_thread_priority(kScriptThreadPriority - static_cast<int>(actor.thread));
    threads_.emplace_back("script", [this, &actor, &steps] { run_thread(actor, steps); });
  }
  // A scanner's thread starts with the first fill, and that of the background checks with the first old entry.
  const bool starts_threads = script_.has(Trait::scans) || script_.has(Trait::exclusive);
  const int background = run.late_background ? kLateBackgroundPriority : kBackgroundPriority;
  scheduler_.set_new_thread_priority(starts_threads ? std::optional(background) : std::nullopt);
  wait_for_threads();
  verify_all_paths();
  stop_process(run);
}

void Simulation::stop_process(const ScriptRun& run) {
  const bool is_last = &run == &script_.runs.back();
  killed_ = !is_last && !run.closes;
  provider_->set_client_dead(killed_);
  resume_all_ = true;
  scheduler_.wake(&resume_all_, SIZE_MAX);
  threads_.clear();
  actors_.clear();
  current_run_ = nullptr;
  provider_->set_down(false);
  if (is_last) verify_after_drain();
  if (is_last && script_.has(Trait::exclusive)) verify_after_checks();
  nodes_.clear();
}

}  // namespace

Result<SimulationReport> simulate(const Script& script) {
  RAGFS_RETURN_IF_ERROR(script.validate());
  return Simulation(script).run();
}

}  // namespace ragfs::stress

#else

namespace ragfs::stress {

Result<SimulationReport> simulate(const Script& /*script*/) {
  return fail(ErrorCode::not_supported, "running a script requires a build with RAGFS_TEST_HOOKS");
}

}  // namespace ragfs::stress

#endif

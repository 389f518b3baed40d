#include "tools/stress/runner.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <deque>
#include <iterator>
#include <thread>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/sync.h"
#include "tools/stress/executor.h"
#include "tools/stress/jitter.h"
#include "tools/stress/outline.h"
#include "tools/stress/restarts.h"

namespace ragfs::stress {
namespace {

constexpr size_t kRememberedOperations = 4096;  // a thread
constexpr size_t kShownOperations = 40;

class Run {
 public:
  Run(const StressSetting& setting, const StressConfig& config, Stack& stack)
      : setting_(setting),
        config_(config),
        stack_(stack),
        executor_(stack.oracle(), stack.mounts(), stack.backend().backend(), setting.backend_faults.any(),
                  setting.domain.failure_mode == FailureMode::strict),
        logs_(config.threads),
        counts_(config.counts != nullptr ? *config.counts : own_counts_) {}

  StressReport run() {
    const int64_t began_ns = Clock::system().monotonic_ns();
    {
      std::optional<Disturbance> disturbance;
      if (config_.disturb) disturbance.emplace(config_.seed);
      work_on_threads();
    }
    if (!config_.between_restarts) {
      stack_.calm();
      if (!failed_.load()) look_at_everything(0, 1);
    }
    report_.setting = setting_.name;
    report_.seed = config_.seed;
    report_.operations = counts_.operations.load();
    report_.mutations = counts_.mutations.load();
    report_.read_counters(stack_);
    report_.elapsed_ms = (Clock::system().monotonic_ns() - began_ns) / 1'000'000;
    return std::move(report_);
  }

 private:
  void work_on_threads() {
    std::vector<std::jthread> threads;
    for (uint32_t number = 0; number < config_.threads; ++number) {
      threads.emplace_back([this, number] {
        work(number);
        MutexLock lock(mutex_);
        ++ended_;
        changed_.notify_all();
      });
    }
    if (config_.while_running) {
      config_.while_running(stack_);
      stopped_.store(true);
    }
    MutexLock lock(mutex_);
    Deadline next = Deadline::in_ms(1'000);
    while (ended_ < config_.threads) {
      if (changed_.wait_until(mutex_, next)) continue;
      next = Deadline::in_ms(1'000);
      if (config_.progress) config_.progress(counts_.operations.load());
    }
  }

  void work(uint32_t number) {
    Workload workload(setting_.workload, stack_.layout(), mix64(config_.seed * 64 + number));
    if (config_.between_restarts) look_at_everything(number, config_.threads);
    while (!failed_.load(std::memory_order_relaxed)) {
      if (config_.operations != 0 && taken_.fetch_add(1, std::memory_order_relaxed) >= config_.operations) return;
      if (config_.deadline.expired() || stopped_.load(std::memory_order_relaxed)) return;
      const Operation op = workload.next();
      Outcome outcome = executor_.run(op, number);
      counts_.operations.fetch_add(1, std::memory_order_relaxed);
      if (is_mutation(op.kind)) counts_.mutations.fetch_add(1, std::memory_order_relaxed);
      std::deque<DoneOperation>& log = logs_[number];
      log.push_back({op, outcome.start, outcome.end, number, std::move(outcome.answer)});
      if (log.size() > kRememberedOperations) log.pop_front();
      if (outcome.violation) note(*std::move(outcome.violation));
    }
  }

  void note(Violation violation) {
    failed_.store(true);
    counts_.violations.fetch_add(1);
    MutexLock lock(mutex_);
    ++report_.violations;
    if (!report_.first) report_.first = std::move(violation);
  }

  // Everything is read once, from what a run left in the cache: by one of `readers`, its part.
  void look_at_everything(uint32_t reader, uint32_t readers) {
    for (size_t index = reader; index < stack_.oracle().size(); index += readers) {
      for (const OpKind kind : {OpKind::read, OpKind::stat, OpKind::list}) {
        Operation op;
        op.kind = kind;
        op.path = index;
        Outcome outcome = executor_.run(op, reader);
        if (outcome.violation) note(*std::move(outcome.violation));
      }
    }
  }

  const StressSetting& setting_;
  const StressConfig& config_;
  Stack& stack_;
  Executor executor_;
  std::vector<std::deque<DoneOperation>> logs_;  // one a thread; read when all have ended
  StressCounts own_counts_;
  StressCounts& counts_;
  std::atomic<uint64_t> taken_{0};
  std::atomic<bool> failed_{false};
  std::atomic<bool> stopped_{false};
  Mutex mutex_;
  CondVar changed_;
  uint32_t ended_ RAGFS_GUARDED_BY(mutex_) = 0;
  StressReport report_;  // its violations under mutex_ while threads run

 public:
  void add_history(StressReport& report) const {
    if (!report.first) return;
    const Oracle& oracle = stack_.oracle();
    const size_t wrong = oracle.find(report.first->path);
    if (wrong == Oracle::kNotTracked) return;
    const std::vector<DoneOperation> around = operations_around(wrong);
    report.outlines = make_outlines(oracle, setting_, wrong, around);
    const size_t first = around.size() > kShownOperations ? around.size() - kShownOperations : 0;
    for (size_t i = first; i < around.size(); ++i) {
      const DoneOperation& done = around[i];
      const std::string other = takes_two_paths(done.op.kind) ? " " + oracle.path(done.op.other).text() : "";
      report.history.push_back(fmt::format("[{}, {}] thread {}: {} {}{}{} -> {}", done.start, done.end, done.thread,
                                           op_name(done.op.kind), oracle.path(done.op.path).text(), other,
                                           done.op.bypass_cache ? " (bypass)" : "", done.answer));
    }
  }

 private:
  // Those that touched the path, or something above or below it, by end.
  std::vector<DoneOperation> operations_around(size_t wrong) const {
    const Oracle& oracle = stack_.oracle();
    const auto concerns = [&](size_t index) {
      return (index >= wrong && index < oracle.subtree_end(wrong)) ||
             (wrong >= index && wrong < oracle.subtree_end(index));
    };
    std::vector<DoneOperation> around;
    for (const std::deque<DoneOperation>& log : logs_) {
      std::ranges::copy_if(log, std::back_inserter(around), [&](const DoneOperation& done) {
        return concerns(done.op.path) || (takes_two_paths(done.op.kind) && concerns(done.op.other));
      });
    }
    std::ranges::sort(around, {}, &DoneOperation::end);
    return around;
  }
};

}  // namespace

Result<void> StressConfig::validate() const {
  if (threads < 1 || threads > 32) {
    return fail(ErrorCode::config, fmt::format("threads: {} is not allowed; it must be 1 to 32", threads));
  }
  if (operations == 0 && deadline.is_never() && !while_running) {
    return fail(ErrorCode::config, "operations: 0 (no end) needs a deadline");
  }
  return {};
}

std::string StressReport::text() const {
  std::string text = fmt::format(
      "setting {} seed {}: {} operations ({} mutations, {} answered by the cache) in {} ms; {} provider faults, {} "
      "writes "
      "landed late, {} new epochs: {}",
      setting, seed, operations, mutations, hits, elapsed_ms, provider_faults, delayed_writes, new_epochs,
      passed() ? "no violations" : fmt::format("{} WRONG", violations));
  if (restarts.begun > 0) {
    text += fmt::format("\n  {} processes, {} of them killed, {} began warm; {} provider writes landed in a later one",
                        restarts.begun, restarts.killed, restarts.warm, restarts.delayed_across_restarts);
  }
  if (first) text += "\n" + first->text() + "\n  operations on the path, above and below it:";
  for (const std::string& line : history) text += "\n    " + line;
  return text;
}

void StressReport::read_counters(Stack& stack) {
  hits = 0;
  for (const CacheCounter counter :
       {CacheCounter::file_hit, CacheCounter::directory_hit, CacheCounter::stat_hit, CacheCounter::negative_hit}) {
    hits += stack.count(counter);
  }
  provider_faults = stack.provider().injected();
  delayed_writes = stack.provider().delayed_writes() + stack.backend().delayed_writes();
  new_epochs = stack.count(CacheCounter::new_epoch);
  read_ahead = stack.count(CacheCounter::prefetch_filled);
  restarts.delayed_across_restarts = stack.provider().delayed_across_restarts();
}

Result<StressReport> run_stress(const StressSetting& setting, const StressConfig& config) {
  if (auto valid = config.validate(); !valid) return std::unexpected(valid.error());
  if (setting.persistent) return run_with_restarts(setting, config);
  Result<std::unique_ptr<Stack>> stack = Stack::build(setting, config.seed);
  if (!stack) return std::unexpected(std::move(stack.error()));
  return run_over(**stack, setting, config);
}

StressReport run_over(Stack& stack, const StressSetting& setting, const StressConfig& config) {
  Run run(setting, config, stack);
  StressReport report = run.run();
  run.add_history(report);
  return report;
}

}  // namespace ragfs::stress

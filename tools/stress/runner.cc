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
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sync.h"
#include "tools/stress/executor.h"
#include "tools/stress/jitter.h"
#include "tools/stress/outline.h"
#include "tools/stress/restarts.h"

namespace ragfs::stress {
namespace {

constexpr size_t kLoggedOperations = 4096;  // per thread
constexpr size_t kShownOperations = 40;

class Run {
 public:
  Run(const StressSetting& setting, const StressConfig& config, Stack& stack)
      : setting_(setting),
        config_(config),
        stack_(stack),
        executor_(stack.oracle(), stack.mounts(), stack.backend().backend(), setting.backend_faults.any(),
                  setting.core.failure_mode == FailureMode::strict),
        logs_(config.threads),
        counts_(config.counts != nullptr ? *config.counts : own_counts_) {}

  StressReport run() {
    const int64_t start_ns = Clock::system().monotonic_ns();
    {
      std::optional<Jitter> jitter;
      if (config_.jitter) jitter.emplace(config_.seed);
      run_workers();
    }
    if (!config_.between_restarts) {
      stack_.stop_faults();
      if (!failed_.load()) verify_all_paths(0, 1);
    }
    report_.setting = setting_.name;
    report_.seed = config_.seed;
    report_.operations = counts_.operations.load();
    report_.mutations = counts_.mutations.load();
    report_.read_counters(stack_);
    report_.elapsed_ms = (Clock::system().monotonic_ns() - start_ns) / 1'000'000;
    return std::move(report_);
  }

 private:
  void run_workers() {
    std::vector<std::jthread> threads;
    for (uint32_t number = 0; number < config_.threads; ++number) {
      threads.emplace_back([this, number] {
        work(number);
        MutexLock lock(mutex_);
        ++finished_workers_;
        changed_.notify_all();
      });
    }
    if (config_.while_running) {
      config_.while_running(stack_);
      stopped_.store(true);
    }
    MutexLock lock(mutex_);
    Deadline next = Deadline::in_ms(1'000);
    while (finished_workers_ < config_.threads) {
      if (changed_.wait_until(mutex_, next)) continue;
      next = Deadline::in_ms(1'000);
      if (config_.progress) config_.progress(counts_.operations.load());
    }
  }

  void work(uint32_t number) {
    Workload workload(setting_.workload, stack_.layout(), mix64(config_.seed * 64 + number));
    if (config_.between_restarts) verify_all_paths(number, config_.threads);
    while (!failed_.load(std::memory_order_relaxed)) {
      if (config_.operations != 0 &&
          claimed_operations_.fetch_add(1, std::memory_order_relaxed) >= config_.operations) {
        return;
      }
      if (config_.deadline.expired() || stopped_.load(std::memory_order_relaxed)) return;
      const Operation op = workload.next();
      Outcome outcome = executor_.run(op, number);
      counts_.operations.fetch_add(1, std::memory_order_relaxed);
      if (is_mutation(op.kind)) counts_.mutations.fetch_add(1, std::memory_order_relaxed);
      std::deque<CompletedOperation>& log = logs_[number];
      log.push_back({op, outcome.start, outcome.end, number, std::move(outcome.status)});
      if (log.size() > kLoggedOperations) log.pop_front();
      if (outcome.violation) record_violation(*std::move(outcome.violation));
    }
  }

  void record_violation(Violation violation) {
    failed_.store(true);
    counts_.violations.fetch_add(1);
    MutexLock lock(mutex_);
    ++report_.violations;
    if (!report_.first_violation) report_.first_violation = std::move(violation);
  }

  // Reads, stats and lists every path. The paths are divided among `readers` threads; this call is number `reader`.
  void verify_all_paths(uint32_t reader, uint32_t readers) {
    for (size_t index = reader; index < stack_.oracle().size(); index += readers) {
      for (const OpKind kind : {OpKind::read, OpKind::stat, OpKind::list}) {
        Operation op;
        op.kind = kind;
        op.path = index;
        Outcome outcome = executor_.run(op, reader);
        if (outcome.violation) record_violation(*std::move(outcome.violation));
      }
    }
  }

  const StressSetting& setting_;
  const StressConfig& config_;
  Stack& stack_;
  Executor executor_;
  std::vector<std::deque<CompletedOperation>> logs_;  // one per thread; read after all threads have finished
  StressCounts own_counts_;
  StressCounts& counts_;
  std::atomic<uint64_t> claimed_operations_{0};
  std::atomic<bool> failed_{false};
  std::atomic<bool> stopped_{false};
  Mutex mutex_;
  CondVar changed_;
  uint32_t finished_workers_ RAGFS_GUARDED_BY(mutex_) = 0;
  StressReport report_;  // mutex_ guards its violation fields while threads run

 public:
  void add_history(StressReport& report) const {
    if (!report.first_violation) return;
    const Oracle& oracle = stack_.oracle();
    const size_t failed_path = oracle.find(report.first_violation->path);
    if (failed_path == Oracle::kNotTracked) return;
    const std::vector<CompletedOperation> related = related_operations(failed_path);
    report.outlines = make_outlines(oracle, setting_, failed_path, related);
    const size_t first = related.size() > kShownOperations ? related.size() - kShownOperations : 0;
    for (size_t i = first; i < related.size(); ++i) {
      const CompletedOperation& completed = related[i];
      const std::string other = takes_two_paths(completed.op.kind) ? " " + oracle.path(completed.op.other).text() : "";
      report.history.push_back(fmt::format("[{}, {}] thread {}: {} {}{}{} -> {}", completed.start, completed.end,
                                           completed.thread, op_name(completed.op.kind),
                                           oracle.path(completed.op.path).text(), other,
                                           completed.op.bypass_cache ? " (bypass)" : "", completed.status));
    }
  }

 private:
  // Returns the logged operations on the path, its ancestors and its descendants, sorted by end.
  std::vector<CompletedOperation> related_operations(size_t failed_path) const {
    const Oracle& oracle = stack_.oracle();
    const auto is_related = [&](size_t index) {
      return (index >= failed_path && index < oracle.subtree_end(failed_path)) ||
             (failed_path >= index && failed_path < oracle.subtree_end(index));
    };
    std::vector<CompletedOperation> related;
    for (const std::deque<CompletedOperation>& log : logs_) {
      std::ranges::copy_if(log, std::back_inserter(related), [&](const CompletedOperation& completed) {
        return is_related(completed.op.path) || (takes_two_paths(completed.op.kind) && is_related(completed.op.other));
      });
    }
    std::ranges::sort(related, {}, &CompletedOperation::end);
    return related;
  }
};

}  // namespace

Result<void> StressConfig::validate() const {
  if (threads < 1 || threads > 32) {
    return fail(ErrorCode::config, fmt::format("threads: {} is not allowed; it must be 1 to 32", threads));
  }
  if (operations == 0 && deadline.is_never() && !while_running) {
    return fail(ErrorCode::config, "operations: 0 (unlimited) requires a deadline");
  }
  return {};
}

std::string StressReport::text() const {
  std::string text = fmt::format(
      "setting {} seed {}: {} operations ({} mutations, {} cache hits) in {} ms; {} provider faults, {} "
      "delayed writes, {} revalidations: {}",
      setting, seed, operations, mutations, hits, elapsed_ms, provider_faults, delayed_writes, revalidated,
      passed() ? "no violations" : fmt::format("{} VIOLATIONS", violations));
  if (restarts.started > 0) {
    text += fmt::format("\n  {} processes, {} killed; {} provider writes delayed across a restart", restarts.started,
                        restarts.killed, restarts.delayed_across_restarts);
  }
  if (first_violation) text += "\n" + first_violation->text() + "\n  related operations:";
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
  revalidated = stack.count(CacheCounter::revalidated);
  prefetched = stack.count(CacheCounter::prefetch_filled);
  restarts.delayed_across_restarts = stack.provider().delayed_across_restarts();
}

Result<StressReport> run_stress(const StressSetting& setting, const StressConfig& config) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  if (setting.persistent) return run_with_restarts(setting, config);
  RAGFS_ASSIGN_OR_RETURN(std::unique_ptr<Stack> stack, Stack::build(setting, config.seed));
  return run_on_stack(*stack, setting, config);
}

StressReport run_on_stack(Stack& stack, const StressSetting& setting, const StressConfig& config) {
  Run run(setting, config, stack);
  StressReport report = run.run();
  run.add_history(report);
  return report;
}

}  // namespace ragfs::stress

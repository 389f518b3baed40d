#include "tools/stress/writer_process.h"

#include <fmt/format.h>

#include <memory>
#include <sstream>
#include <utility>

#include "ragfs/base/sleep.h"

namespace ragfs::stress {
namespace {

constexpr int64_t kProgressPollMs = 1;
constexpr int64_t kCloseTimeoutMs = 5'000;
constexpr int64_t kKillTimeoutMs = 20'000;
constexpr std::string_view kOutlineSeparator = "outline";

class WriterProcess {
 public:
  WriterProcess(const StressConfig& config, const ProcessPlan& plan, ProcessCounts& counts)
      : config_(config), plan_(plan), counts_(counts), earlier_operations_(counts.all.operations.load()) {}

  StressReport run(Stack& stack, const StressSetting& setting) {
    StressConfig config = config_;
    config.seed = plan_.seed;
    config.counts = &counts_.all;
    config.progress = {};
    if (plan_.verify_only) config.deadline = Deadline::in_ms(0);
    config.operations = 0;
    config.between_restarts = !plan_.verify_only;
    if (!plan_.verify_only) config.while_running = [this](Stack& running) { control_workload(running); };
    counts_.phase.store(ProcessPhase::working);
    StressReport report = run_on_stack(stack, setting, config);
    counts_.phase.store(ProcessPhase::closing);
    (void)stack.provider().close(Deadline::in_ms(kCloseTimeoutMs));
    counts_.publish(stack);
    return report;
  }

 private:
  bool has_violation() const { return counts_.all.violations.load() > 0; }

  // Runs alongside the worker threads, which stop when it returns.
  void control_workload(Stack& stack) {
    uint64_t done = 0;
    while (done < plan_.operations && !has_violation() && !config_.deadline.expired()) {
      sleep_until(Deadline::in_ms(kProgressPollMs));
      counts_.publish(stack);
      done = counts_.all.operations.load() - earlier_operations_;
      if (!offline_ || done < plan_.outage_operations) continue;
      offline_ = false;
      stack.provider().go_online();
    }
    counts_.phase.store(ProcessPhase::workload_done);
    const Deadline kill_deadline = Deadline::in_ms(kKillTimeoutMs);
    while (plan_.kill_phase == ProcessPhase::workload_done && !has_violation() && !kill_deadline.expired()) {
      sleep_until(Deadline::in_ms(kProgressPollMs));
      counts_.publish(stack);
    }
  }

  const StressConfig& config_;
  const ProcessPlan& plan_;
  ProcessCounts& counts_;
  const uint64_t earlier_operations_;
  bool offline_ = plan_.outage_operations > 0;
};

}  // namespace

void ProcessCounts::begin_process() {
  phase.store(ProcessPhase::starting);
  for (auto* count : {&hits, &provider_faults, &delayed_writes, &delayed_across_restarts, &revalidated, &prefetched}) {
    count->store(0);
  }
}

void ProcessCounts::publish(Stack& stack) {
  StressReport current;
  current.read_counters(stack);
  hits.store(current.hits);
  provider_faults.store(current.provider_faults);
  delayed_writes.store(current.delayed_writes);
  delayed_across_restarts.store(current.restarts.delayed_across_restarts);
  revalidated.store(current.revalidated);
  prefetched.store(current.prefetched);
}

void ProcessCounts::add_to(StressReport& report) const {
  ++report.restarts.started;
  report.restarts.delayed_across_restarts += delayed_across_restarts.load();
  report.hits += hits.load();
  report.provider_faults += provider_faults.load();
  report.delayed_writes += delayed_writes.load();
  report.revalidated += revalidated.load();
  report.prefetched += prefetched.load();
}

int run_writer_process(const StressSetting& setting, const StressConfig& config, const ProcessPlan& plan,
                       ProcessCounts& counts, std::string* text) {
  StressSetting adjusted = setting;
  adjusted.provider_faults.offline = plan.outage_operations > 0;
  Result<std::unique_ptr<Stack>> stack = Stack::build(adjusted, plan.seed);
  if (!stack) {
    *text = stack.error().text();
    return kProcessFailed;
  }
  const StressReport report = WriterProcess(config, plan, counts).run(**stack, adjusted);
  if (report.passed()) return kProcessPassed;
  *text = report.first_violation->text();
  for (const std::string& line : report.history) *text += "\n  " + line;
  for (const Script& outline : report.outlines) *text += fmt::format("\n{}\n{}", kOutlineSeparator, outline.text());
  return kProcessSawViolation;
}

void parse_violation_report(const std::string& text, StressReport& report) {
  std::istringstream lines(text);
  std::vector<std::string> outlines;
  for (std::string line; std::getline(lines, line);) {
    if (line == kOutlineSeparator) {
      outlines.emplace_back();
    } else if (outlines.empty()) {
      report.history.push_back(line);
    } else {
      outlines.back() += line + "\n";
    }
  }
  for (const std::string& outline : outlines) {
    if (auto script = Script::parse(outline)) report.outlines.push_back(*std::move(script));
  }
}

}  // namespace ragfs::stress

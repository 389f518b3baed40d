#include "tools/stress/writer_process.h"

#include <fmt/format.h>

#include <memory>
#include <sstream>
#include <utility>

#include "ragfs/base/hash.h"
#include "tools/stress/scratch.h"

namespace ragfs::stress {
namespace {

constexpr int64_t kLookMs = 1;  // between two looks at how far the threads are
constexpr int64_t kWorkAfterCloseMs = 5;
constexpr int64_t kCloseMs = 5'000;
constexpr int64_t kHopelessCloseMs = 50;  // while threads go on, or without the provider, it may never be quiet
constexpr int64_t kKilledWithinMs = 20'000;
constexpr std::string_view kOutlineFollows = "outline";

class WriterProcess {
 public:
  WriterProcess(const StressConfig& config, const ProcessPlan& plan, ProcessCounts& counts)
      : config_(config), plan_(plan), counts_(counts), before_(counts.all.operations.load()) {}

  StressReport run(Stack& stack, const StressSetting& setting) {
    StressConfig config = config_;
    config.seed = plan_.seed;
    config.counts = &counts_.all;
    config.progress = {};
    if (plan_.looks_only) config.deadline = Deadline::in_ms(0);
    config.operations = 0;
    config.between_restarts = !plan_.looks_only;
    if (!plan_.looks_only) config.while_running = [this](Stack& at_work) { watch(at_work); };
    counts_.step.store(ProcessStep::works);
    StressReport report = run_over(stack, setting, config);
    if (report.passed() && !closed_) {
      close(stack, away_ ? kHopelessCloseMs : kCloseMs);
      config.while_running = {};
      config.operations = plan_.works_after_close;
      config.seed = mix64(plan_.seed);
      if (plan_.works_after_close > 0) report = run_over(stack, setting, config);
    }
    (void)stack.provider().close(Deadline::in_ms(kCloseMs));
    counts_.publish(stack);
    return report;
  }

 private:
  bool is_wrong() const { return counts_.all.violations.load() > 0; }

  // Beside the threads, until they are to end.
  void watch(Stack& stack) {
    uint64_t done = 0;
    while (done < plan_.operations && !is_wrong() && !config_.deadline.expired()) {
      rest(Deadline::in_ms(kLookMs));
      counts_.publish(stack);
      done = counts_.all.operations.load() - before_;
      if (!away_ || done < plan_.without_provider) continue;
      away_ = false;
      stack.provider().come_back();
      stack.recovery()->check_now();  // its own thread may ask again only when all is over
    }
    counts_.step.store(ProcessStep::has_worked);
    const Deadline killed = Deadline::in_ms(kKilledWithinMs);
    while (plan_.killed_at == ProcessStep::has_worked && !is_wrong() && !killed.expired()) {
      rest(Deadline::in_ms(kLookMs));
      counts_.publish(stack);
    }
    if (!plan_.closes_at_work || is_wrong()) return;
    close(stack, kHopelessCloseMs);
    rest(Deadline::in_ms(kWorkAfterCloseMs));
  }

  // As a process does that is told to end. A marker that could not be written makes the next start a cold one.
  void close(Stack& stack, int64_t timeout_ms) {
    closed_ = true;
    counts_.step.store(ProcessStep::closes);
    (void)stack.recovery()->close(Deadline::in_ms(timeout_ms));
  }

  const StressConfig& config_;
  const ProcessPlan& plan_;
  ProcessCounts& counts_;
  const uint64_t before_;  // operations of earlier processes
  bool away_ = plan_.without_provider > 0;
  bool closed_ = false;
};

}  // namespace

void ProcessCounts::begin_process() {
  step.store(ProcessStep::starts);
  warm.store(false);
  for (auto* count : {&hits, &provider_faults, &delayed_writes, &delayed_across_restarts, &new_epochs, &read_ahead}) {
    count->store(0);
  }
}

void ProcessCounts::publish(Stack& stack) {
  StressReport now;
  now.read_counters(stack);
  hits.store(now.hits);
  provider_faults.store(now.provider_faults);
  delayed_writes.store(now.delayed_writes);
  delayed_across_restarts.store(now.restarts.delayed_across_restarts);
  new_epochs.store(now.new_epochs);
  read_ahead.store(now.read_ahead);
}

void ProcessCounts::add_to(StressReport& report) const {
  ++report.restarts.begun;
  report.restarts.warm += warm.load() ? 1 : 0;
  report.restarts.delayed_across_restarts += delayed_across_restarts.load();
  report.hits += hits.load();
  report.provider_faults += provider_faults.load();
  report.delayed_writes += delayed_writes.load();
  report.new_epochs += new_epochs.load();
  report.read_ahead += read_ahead.load();
}

int run_writer_process(const StressSetting& setting, const StressConfig& config, const ProcessPlan& plan,
                       ProcessCounts& counts, std::string* text) {
  StressSetting own = setting;
  own.provider_faults.away = plan.without_provider > 0;
  Result<std::unique_ptr<Stack>> stack = Stack::build(own, plan.seed);
  if (!stack) {
    *text = stack.error().text();
    return kProcessFailed;
  }
  counts.warm.store((*stack)->recovery()->report().warm);
  const StressReport report = WriterProcess(config, plan, counts).run(**stack, own);
  if (report.passed()) return kProcessPassed;
  *text = report.first->text();
  for (const std::string& line : report.history) *text += "\n  " + line;
  for (const Script& outline : report.outlines) *text += fmt::format("\n{}\n{}", kOutlineFollows, outline.text());
  return kProcessSawViolation;
}

void read_told(const std::string& text, StressReport& report) {
  std::istringstream lines(text);
  std::vector<std::string> outlines;
  for (std::string line; std::getline(lines, line);) {
    if (line == kOutlineFollows) {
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

#include "tools/stress/restarts.h"

#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <memory>
#include <utility>

#include "ragfs/base/file_io.h"
#include "ragfs/base/result_macros.h"
#include "tools/stress/scratch.h"
#include "tools/stress/writer_process.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kMinOperations = 200;  // per process
constexpr uint64_t kMaxOperations = 2'800;
constexpr int kPollMs = 1;
constexpr int64_t kProgressMs = 1'000;

// ProcessCounts in shared memory, so that they survive the child process.
class SharedCounts {
 public:
  SharedCounts() {
    void* const memory =
        ::mmap(nullptr, sizeof(ProcessCounts), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (memory != MAP_FAILED) counts_ = std::construct_at(static_cast<ProcessCounts*>(memory));
  }
  ~SharedCounts() {
    if (counts_ != nullptr) ::munmap(counts_, sizeof(ProcessCounts));
  }
  SharedCounts(const SharedCounts&) = delete;
  SharedCounts& operator=(const SharedCounts&) = delete;

  ProcessCounts* get() const { return counts_; }

 private:
  ProcessCounts* counts_ = nullptr;
};

// A forked child process. The destructor kills it.
class Process {
 public:
  // The child runs `work`, which returns the exit status and stores the text for the parent in its argument.
  explicit Process(const std::function<int(std::string*)>& work) {
    std::array<int, 2> ends{-1, -1};
    if (::pipe2(ends.data(), O_CLOEXEC) != 0) return;
    pipe_ = OwnedFd(PosixFiles::system(), ends[0]);
    const pid_t parent = ::getpid();
    pid_ = ::fork();
    if (pid_ == 0) {
      (void)::prctl(PR_SET_PDEATHSIG, SIGKILL);
      if (::getppid() != parent) ::_exit(kProcessFailed);
      std::string text;
      const int status = work(&text);
      (void)write_fully(PosixFiles::system(), ends[1], text);
      ::_exit(status);
    }
    ::close(ends[1]);
  }
  ~Process() {
    kill();
    (void)wait();
  }
  Process(const Process&) = delete;
  Process& operator=(const Process&) = delete;

  bool started() const { return pid_ > 0; }
  void kill() const {
    if (pid_ > 0) (void)::kill(pid_, SIGKILL);
  }
  // Waits up to kPollMs for output. Returns false once the child has exited.
  bool read_output() {
    struct pollfd request = {pipe_.get(), POLLIN, 0};
    if (::poll(&request, 1, kPollMs) <= 0) return true;
    std::array<char, 4096> buffer;
    const ssize_t bytes_read = ::read(pipe_.get(), buffer.data(), buffer.size());
    if (bytes_read > 0) text_.append(buffer.data(), static_cast<size_t>(bytes_read));
    return bytes_read > 0;
  }
  // Returns the exit status, or the negated number of the signal that ended the child.
  int wait() {
    if (pid_ <= 0) return status_;
    int status = 0;
    while (::waitpid(pid_, &status, 0) < 0 && errno == EINTR) {
    }
    pid_ = 0;
    status_ = WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
    return status_;
  }
  const std::string& text() const { return text_; }

 private:
  OwnedFd pipe_;
  pid_t pid_ = -1;
  int status_ = -1;
  std::string text_;
};

// Even a short test uses at least this many processes.
constexpr uint64_t kMinProcesses = 8;

void draw_shutdown(Random& random, ProcessPlan& plan) {
  const uint64_t end = random.below(100);
  const uint64_t delay_us = random.below(20'000);
  if (end < 50) return;
  plan.kill_phase = end < 80 ? ProcessPhase::workload_done : end < 90 ? ProcessPhase::closing : ProcessPhase::starting;
  plan.kill_delay_us = static_cast<int64_t>(plan.kill_phase == ProcessPhase::workload_done ? delay_us / 10 : delay_us);
}

ProcessPlan draw_plan(Random& random, const RestartReport& history, bool provider_fails) {
  ProcessPlan plan;
  plan.number = history.started;
  plan.seed = random.next();
  plan.operations = kMinOperations + random.below(kMaxOperations - kMinOperations);
  // Even a short test must cover a clean shutdown and a kill, so those come first.
  if (history.started == 0) return plan;
  if (history.killed == 0) {
    plan.kill_phase = ProcessPhase::workload_done;
    return plan;
  }
  const uint64_t outage_length = 1 + random.below(2 * plan.operations);  // half of the outages outlast the process
  if (random.below(6) == 0 && provider_fails) plan.outage_operations = outage_length;
  draw_shutdown(random, plan);
  return plan;
}

// Runs one writer process after another and sums up their results.
class RestartDriver {
 public:
  RestartDriver(const StressSetting& setting, const StressConfig& config, const std::string& dir, ProcessCounts& counts)
      : setting_(setting), config_(config), counts_(counts), random_(mix64(config.seed ^ 0x11)) {
    const PersistentStorage persistent = *setting.persistent;
    setting_.persistent.reset();
    setting_.persistent_dir = dir;
    setting_.provider = [persistent, dir] { return persistent.provider(dir); };
    setting_.backend = [persistent, dir] { return persistent.backend(dir); };
  }

  Result<StressReport> run() {
    const int64_t start_ns = Clock::system().monotonic_ns();
    report_.setting = setting_.name;
    report_.seed = config_.seed;
    while (should_continue()) {
      ProcessPlan plan = draw_plan(random_, report_.restarts, setting_.provider_faults.error_rate() > 0);
      if (config_.operations != 0) {
        const uint64_t limit = std::min(config_.operations / kMinProcesses + 1, config_.operations - completed());
        plan.operations = std::min(plan.operations, limit);
      }
      RAGFS_RETURN_IF_ERROR(run_process(plan));
    }
    if (report_.passed()) {
      ProcessPlan last;
      last.number = report_.restarts.started;
      last.seed = random_.next();
      last.verify_only = true;
      RAGFS_RETURN_IF_ERROR(run_process(last));
    }
    report_.operations = completed();
    report_.mutations = counts_.all.mutations.load();
    report_.elapsed_ms = (Clock::system().monotonic_ns() - start_ns) / 1'000'000;
    return std::move(report_);
  }

 private:
  uint64_t completed() const { return counts_.all.operations.load(); }
  bool should_continue() const {
    return report_.passed() && !config_.deadline.expired() &&
           (config_.operations == 0 || completed() < config_.operations);
  }

  // Errors: internal if the process crashed, timeout if it hung.
  Result<void> run_process(const ProcessPlan& plan) {
    counts_.begin_process();
    Process process([&](std::string* text) { return run_writer_process(setting_, config_, plan, counts_, text); });
    if (!process.started()) return fail(ErrorCode::internal, "cannot start a writer process");
    const bool killed = supervise(process, plan);
    const int status = process.wait();
    const std::string name = fmt::format("process {}{}", plan.number, after_killed_ ? " (after a kill)" : "");
    after_killed_ = status == -SIGKILL;
    counts_.add_to(report_);
    report_.violations = counts_.all.violations.load();
    if (hung_) {
      return fail(ErrorCode::timeout,
                  fmt::format("{} of seed {} made no progress for {} ms (phase {})", name, config_.seed,
                              config_.hang_timeout_ms, static_cast<int>(counts_.phase.load())));
    }
    if (killed && after_killed_) {
      ++report_.restarts.killed;
    } else if (status != kProcessPassed && status != kProcessSawViolation) {
      return fail(ErrorCode::internal,
                  fmt::format("{} of seed {} ended with {}: {}", name, config_.seed, status, process.text()));
    }
    if (report_.passed()) return {};
    report_.history.push_back(fmt::format("in {}:", name));
    parse_violation_report(process.text(), report_);
    return {};
  }

  // Waits for the process to exit. Returns true if it was killed as planned.
  bool supervise(Process& process, const ProcessPlan& plan) {
    std::pair<uint64_t, ProcessPhase> seen{UINT64_MAX, ProcessPhase::starting};
    Deadline hang_deadline;
    Deadline kill;
    bool killed = false;
    while (process.read_output()) {
      const ProcessPhase phase = counts_.phase.load();
      if (const std::pair now{completed(), phase}; now != seen) {
        seen = now;
        hang_deadline = Deadline::in_ms(config_.hang_timeout_ms);
      }
      if (hang_deadline.expired()) {
        hung_ = true;
        process.kill();
      }
      if (plan.kill_phase && phase >= *plan.kill_phase && kill.is_never()) {
        kill = Deadline::in_ns(plan.kill_delay_us * 1'000);
      }
      // Do not kill a process that is about to report a violation.
      if (kill.expired() && counts_.all.violations.load() == 0) {
        killed = true;
        process.kill();
      }
      if (!config_.progress || !next_progress_.expired()) continue;
      config_.progress(completed());
      next_progress_ = Deadline::in_ms(kProgressMs);
    }
    return killed;
  }

  StressSetting setting_;
  const StressConfig& config_;
  ProcessCounts& counts_;
  Random random_;
  StressReport report_;
  Deadline next_progress_ = Deadline::in_ms(kProgressMs);
  bool after_killed_ = false;
  bool hung_ = false;
};

}  // namespace

Result<StressReport> run_with_restarts(const StressSetting& setting, const StressConfig& config) {
  if (setting.backend) {
    return fail(
        ErrorCode::invalid_argument,
        fmt::format("setting {} has its own persistent backend and cannot use another; remove --mount", setting.name));
  }
  const SharedCounts counts;
  if (counts.get() == nullptr) return fail(ErrorCode::io, "cannot allocate shared memory for the writer processes");
  RAGFS_ASSIGN_OR_RETURN(const auto scratch, ScratchDirectory::make());
  return RestartDriver(setting, config, scratch->path(), *counts.get()).run();
}

}  // namespace ragfs::stress

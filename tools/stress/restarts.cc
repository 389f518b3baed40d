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
#include "tools/stress/scratch.h"
#include "tools/stress/writer_process.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kMinOperations = 200;  // of a process
constexpr uint64_t kMaxOperations = 2'800;
constexpr int kPollMs = 1;
constexpr int64_t kProgressMs = 1'000;

// Counts that outlive the process that counts.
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

// A running process. Killed with the object.
class Process {
 public:
  // `work` leaves what is to be told in its argument, and answers the exit status.
  explicit Process(const std::function<int(std::string*)>& work) {
    std::array<int, 2> ends{-1, -1};
    if (::pipe2(ends.data(), O_CLOEXEC) != 0) return;
    told_ = OwnedFd(PosixFiles::system(), ends[0]);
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
  // Waits a moment for what it tells; false when it has ended.
  bool runs_on() {
    struct pollfd waits = {told_.get(), POLLIN, 0};
    if (::poll(&waits, 1, kPollMs) <= 0) return true;
    std::array<char, 4096> some;
    const ssize_t got = ::read(told_.get(), some.data(), some.size());
    if (got > 0) text_.append(some.data(), static_cast<size_t>(got));
    return got > 0;
  }
  // Its exit status, or the negated signal that ended it.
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
  OwnedFd told_;
  pid_t pid_ = -1;
  int status_ = -1;
  std::string text_;
};

// A run has at least so many processes, however short it is.
constexpr uint64_t kMinProcesses = 8;

void draw_end(Random& random, ProcessPlan& plan) {
  const uint64_t end = random.below(100);
  const uint64_t delay_us = random.below(20'000);
  plan.closes_at_work = random.below(6) == 0;
  plan.works_after_close = random.below(6) == 0 ? 100 : 0;
  if (end < 50) return;
  plan.killed_at = end < 80 ? ProcessStep::has_worked : end < 90 ? ProcessStep::closes : ProcessStep::starts;
  plan.killed_after_us = static_cast<int64_t>(plan.killed_at == ProcessStep::has_worked ? delay_us / 10 : delay_us);
}

ProcessPlan draw_plan(Random& random, const RestartReport& so_far, bool provider_fails) {
  ProcessPlan plan;
  plan.number = so_far.begun;
  plan.seed = random.next();
  plan.operations = kMinOperations + random.below(kMaxOperations - kMinOperations);
  // What a short run must not miss comes first: an end that the next process can go on from, and a kill.
  if (so_far.warm == 0) return plan;
  if (so_far.killed == 0) {
    plan.killed_at = ProcessStep::has_worked;
    return plan;
  }
  const uint64_t back_after = 1 + random.below(2 * plan.operations);  // half of them: not in this process
  if (random.below(6) == 0 && provider_fails) plan.without_provider = back_after;
  draw_end(random, plan);
  return plan;
}

class Chain {
 public:
  Chain(const StressSetting& setting, const StressConfig& config, const std::string& dir, ProcessCounts& counts)
      : setting_(setting), config_(config), counts_(counts), random_(mix64(config.seed ^ 0x11)) {
    const Lasting persistent = *setting.persistent;
    setting_.persistent.reset();
    setting_.recovery = true;
    setting_.kept_dir = dir;
    setting_.provider = [persistent, dir] { return persistent.provider(dir); };
    setting_.backend = [persistent, dir] { return persistent.backend(dir); };
  }

  Result<StressReport> run() {
    const int64_t began_ns = Clock::system().monotonic_ns();
    report_.setting = setting_.name;
    report_.seed = config_.seed;
    while (is_to_go_on()) {
      ProcessPlan plan = draw_plan(random_, report_.restarts, setting_.provider_faults.error_rate() > 0);
      if (config_.operations != 0) {
        const uint64_t most = std::min(config_.operations / kMinProcesses + 1, config_.operations - done());
        plan.operations = std::min(plan.operations, most);
      }
      if (auto ran = run_process(plan); !ran) return std::unexpected(std::move(ran.error()));
    }
    if (report_.passed()) {
      ProcessPlan last;
      last.number = report_.restarts.begun;
      last.seed = random_.next();
      last.looks_only = true;
      if (auto ran = run_process(last); !ran) return std::unexpected(std::move(ran.error()));
    }
    report_.operations = done();
    report_.mutations = counts_.all.mutations.load();
    report_.elapsed_ms = (Clock::system().monotonic_ns() - began_ns) / 1'000'000;
    return std::move(report_);
  }

 private:
  uint64_t done() const { return counts_.all.operations.load(); }
  bool is_to_go_on() const {
    return report_.passed() && !config_.deadline.expired() && (config_.operations == 0 || done() < config_.operations);
  }

  // Errors: internal, timeout.
  Result<void> run_process(const ProcessPlan& plan) {
    counts_.begin_process();
    Process process([&](std::string* text) { return run_writer_process(setting_, config_, plan, counts_, text); });
    if (!process.started()) return fail(ErrorCode::internal, "no process can be made for a process");
    const bool killed = watch(process, plan);
    const int status = process.wait();
    const std::string name = fmt::format("process {}{}{}", plan.number, counts_.warm.load() ? ", begun warm," : "",
                                         after_killed_ ? " after a killed one" : "");
    after_killed_ = status == -SIGKILL;
    counts_.add_to(report_);
    report_.violations = counts_.all.violations.load();
    if (hung_) {
      return fail(ErrorCode::timeout,
                  fmt::format("{} of seed {} made no progress for {} ms (step {})", name, config_.seed,
                              config_.hang_timeout_ms, static_cast<int>(counts_.step.load())));
    }
    if (killed && after_killed_) {
      ++report_.restarts.killed;
    } else if (status != kProcessPassed && status != kProcessSawViolation) {
      return fail(ErrorCode::internal,
                  fmt::format("{} of seed {} ended with {}: {}", name, config_.seed, status, process.text()));
    }
    if (report_.passed()) return {};
    report_.history.push_back(fmt::format("in {}:", name));
    read_told(process.text(), report_);
    return {};
  }

  // Until it ends; true when it was killed as planned.
  bool watch(Process& process, const ProcessPlan& plan) {
    std::pair<uint64_t, ProcessStep> seen{UINT64_MAX, ProcessStep::starts};
    Deadline silence;
    Deadline kill;
    bool killed = false;
    while (process.runs_on()) {
      const ProcessStep step = counts_.step.load();
      if (const std::pair now{done(), step}; now != seen) {
        seen = now;
        silence = Deadline::in_ms(config_.hang_timeout_ms);
      }
      if (silence.expired()) {
        hung_ = true;
        process.kill();
      }
      if (plan.killed_at && step >= *plan.killed_at && kill.is_never()) {
        kill = Deadline::in_ns(plan.killed_after_us * 1'000);
      }
      // Who has seen something wrong is left to tell it.
      if (kill.expired() && counts_.all.violations.load() == 0) {
        killed = true;
        process.kill();
      }
      if (!config_.progress || !next_progress_.expired()) continue;
      config_.progress(done());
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
  if (counts.get() == nullptr) return fail(ErrorCode::io, "no memory can be shared with the processes");
  const auto scratch = ScratchDirectory::make();
  if (!scratch) return std::unexpected(scratch.error());
  return Chain(setting, config, (*scratch)->path(), *counts.get()).run();
}

}  // namespace ragfs::stress

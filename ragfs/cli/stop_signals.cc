#include "ragfs/cli/stop_signals.h"

#include <unistd.h>

#include <cstdint>
#include <ctime>

namespace ragfs::cli {
namespace {

constexpr unsigned kMaxCleanupSeconds = 10;
// timeout(1) signals both the command and its process group. Such a duplicate is not a second signal.
constexpr int64_t kDuplicateSignalMs = 100;
// An abandoned request has an unknown outcome, so a responsive server gets this long to finish it.
constexpr int64_t kFinishRequestsMs = 300;

// Global, because a signal handler can reach nothing else.
constinit Cancellation command_cancellation;
constinit std::atomic<int> first_stop_signal{0};
constinit std::atomic<int64_t> first_stop_signal_ms{0};

// Inside the handler of `number`, the process ends when the handler returns.
void die_by_signal(int number) {
  // The kernel discards this signal for a container's first process, so exit with the code that a shell would report.
  if (::getpid() == 1) ::_exit(128 + number);
  std::signal(number, SIG_DFL);
  std::raise(number);
}

void on_stop_signal(int number) {
  struct timespec now = {};
  ::clock_gettime(CLOCK_MONOTONIC, &now);
  const int64_t now_ms = int64_t{now.tv_sec} * 1000 + now.tv_nsec / kNsPerMs;
  if (int64_t first_ms = 0; !first_stop_signal_ms.compare_exchange_strong(first_ms, now_ms)) {
    if (now_ms - first_ms > kDuplicateSignalMs) die_by_signal(number);
    return;
  }
  first_stop_signal = number;
  command_cancellation.request();
  std::signal(SIGALRM, [](int) { die_by_signal(first_stop_signal); });
  ::alarm(kMaxCleanupSeconds);
}

}  // namespace

StopSignals::StopSignals() : waits_(stop_check()) {
  struct sigaction action = {};
  action.sa_handler = on_stop_signal;
  action.sa_flags = SA_RESTART;
  for (size_t i = 0; i < kSignals.size(); ++i) {
    ::sigaction(kSignals[i], nullptr, &previous_[i]);
    if (previous_[i].sa_handler != SIG_IGN) ::sigaction(kSignals[i], &action, nullptr);
  }
}

StopSignals::~StopSignals() {
  if (stop_requested()) return;  // the cleanup continues until the session is closed
  for (size_t i = 0; i < kSignals.size(); ++i) ::sigaction(kSignals[i], &previous_[i], nullptr);
}

const Cancellation& stop_flag() { return command_cancellation; }

std::function<bool()> stop_check() {
  return [abandon_at = Deadline::never()]() mutable {
    if (abandon_at.is_never() && stop_requested()) abandon_at = Deadline::in_ms(kFinishRequestsMs);
    return abandon_at.expired();
  };
}

void die_if_stop_requested() {
  if (stop_requested()) die_by_signal(first_stop_signal);
}

}  // namespace ragfs::cli

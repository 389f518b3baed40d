#include "ragfs/cache/tiers/wait_policy.h"

#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <string>

#include "ragfs/base/check.h"

namespace ragfs {
namespace {

constexpr int64_t kMinHealthyNs = 20 * kNsPerMs;
constexpr int64_t kMaxHealthyNs = 100 * kNsPerMs;
constexpr int64_t kMinSlowDebtNs = 200 * kNsPerMs;
constexpr int64_t kMinProviderWaitNs = 5 * kNsPerMs;
constexpr int64_t kCalmMs = 5'000;

// Returns the time that a healthy provider may need for a call. It grows with the number of runnable threads per CPU,
// because a call passes through up to three other processes, and each of them must wait for a CPU.
int64_t healthy_ns_at_present_load() {
  constexpr int64_t kNsPerRunnableThread = 10 * kNsPerMs;
  std::ifstream file("/proc/loadavg");
  std::string average;
  int64_t runnable = 0;  // stays 0 without /proc
  file >> average >> average >> average >> runnable;
  const int64_t cpus = std::max<int64_t>(::sysconf(_SC_NPROCESSORS_ONLN), 1);
  return std::clamp(runnable * kNsPerRunnableThread / cpus, kMinHealthyNs, kMaxHealthyNs);
}

}  // namespace

WaitPolicy::WaitPolicy(int64_t timeout_ms)
    : timeout_ns_(timeout_ms * kNsPerMs),
      slow_debt_ns_(std::max(timeout_ns_ / 2, kMinSlowDebtNs)),
      healthy_ns_(kMinHealthyNs) {}

Deadline WaitPolicy::wait_limit(int64_t weight) const {
  const MutexLock lock(mutex_);
  const int64_t answer_ns =
      calm_at_.expired() ? healthy_ns_ : std::min(2 * answer_ns_ + kMinProviderWaitNs, healthy_ns_);
  return Deadline::in_ns(weight * std::max(backend_ns_, answer_ns));
}

void WaitPolicy::record_backend_read(int64_t elapsed_ns) {
  const MutexLock lock(mutex_);
  // Update the moving average of the duration of backend reads. Each sample is capped, so that one large file or one
  // retry does not dominate the average.
  backend_ns_ += (std::clamp<int64_t>(elapsed_ns, 0, 2 * backend_ns_ + kMinHealthyNs) - backend_ns_) / 8;
}

WaitPolicy::Timing WaitPolicy::record_call(int64_t elapsed_ns, int64_t weight, bool has_failed) {
  RAGFS_DCHECK(weight >= 1);
  // Limit the duration to the timeout, because a longer one may only mean that this process was suspended.
  elapsed_ns = std::min(elapsed_ns, timeout_ns_);
  const int64_t healthy_ns = elapsed_ns > weight * kMinHealthyNs ? healthy_ns_at_present_load() : 0;
  const MutexLock lock(mutex_);
  if (healthy_ns != 0) healthy_ns_ = std::max(healthy_ns, healthy_ns_ + (healthy_ns - healthy_ns_) / 4);

  const int64_t excess_ns = elapsed_ns - weight * std::max(backend_ns_, healthy_ns_);
  if (excess_ns > 0) {
    debt_ns_ = std::min(debt_ns_ + excess_ns, 2 * slow_debt_ns_);
    calm_at_ = Deadline::in_ms(kCalmMs);
    if (debt_ns_ >= slow_debt_ns_) state_ = State::slow;
    return is_slow() ? Timing::too_late : Timing::tolerated;
  }
  if (has_failed) return Timing::tolerated;
  answer_ns_ += (elapsed_ns / weight - answer_ns_) / 8;
  debt_ns_ = std::max<int64_t>(debt_ns_ + excess_ns, 0);
  if (is_slow() && debt_ns_ == 0 && calm_at_.expired()) state_ = State::normal;
  return Timing::tolerated;
}

}  // namespace ragfs

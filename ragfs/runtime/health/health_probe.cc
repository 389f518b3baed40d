#include "ragfs/runtime/health/health_probe.h"

#include <fmt/format.h>

#include <exception>
#include <utility>

#include "ragfs/base/features.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/clients/redis/redis_client.h"

namespace ragfs {
namespace {

// The time after its deadline in which a check can still return its own, more precise error.
constexpr int64_t kOverdueMarginMs = 500;
constexpr int64_t kInterruptTimeoutMs = 1'000;

}  // namespace

HealthCheck backend_check(std::weak_ptr<Backend> backend) {
  return [weak = std::move(backend)](Deadline deadline) {
    const std::shared_ptr<Backend> mounted = weak.lock();
    return mounted == nullptr ? Result<void>() : mounted->health(deadline);
  };
}

HealthCheck redis_check(std::weak_ptr<redis::RedisClient> client) {
  return [weak = std::move(client)]([[maybe_unused]] Deadline deadline) -> Result<void> {
    if constexpr (feature::kRedis.built) {
      if (const auto open = weak.lock()) return open->health(deadline);
    }
    return {};
  };
}

struct HealthProbe::Run {
  void execute(const HealthCheck& check, Deadline deadline) noexcept {
    try {
      const InterruptScope scope(cancellation);
      if (Result<void> result = check(deadline); !result) outcome.error = std::move(result.error());
    } catch (const std::exception& exception) {
      outcome.error = Error{ErrorCode::internal, exception.what()};
    }
    outcome.finished_ns = Clock::system().monotonic_ns();
    finished.set();
  }

  Deadline overdue;
  Cancellation cancellation;
  OneShotEvent finished;
  Outcome outcome;  // may be read after `finished`
};

HealthProbe::HealthProbe(HealthCheck check, int64_t timeout_ms)
    : check_(std::move(check)),
      timeout_ms_(timeout_ms),
      fork_guard_([this]() RAGFS_NO_THREAD_SAFETY_ANALYSIS { abandon(&run_, &thread_); }) {}

HealthProbe::~HealthProbe() {
  if (run_ == nullptr) return;
  run_->cancellation.request();
  if (!run_->finished.wait_until(Deadline::in_ms(kInterruptTimeoutMs))) thread_.detach();
}

void HealthProbe::start() {
  const ForkSafeLock lock(mutex_);
  if (run_ != nullptr && !run_->finished.is_set()) return;
  if (run_ != nullptr) previous_ = run_->outcome;
  const auto run = std::make_shared<Run>();
  run->overdue = Deadline::in_ms(timeout_ms_ + kOverdueMarginMs);
  // The finished thread may still need a DeferFork to exit, so it must not be joined under this lock.
  if (thread_.joinable()) thread_.detach();
  const auto execute = [run, check = check_, ms = timeout_ms_] { run->execute(check, Deadline::in_ms(ms)); };
  if (thread_.start("ragfs-probe", execute)) run_ = run;  // otherwise the previous result stays in effect
}

void HealthProbe::wait(Deadline deadline) const {
  std::shared_ptr<Run> run;
  {
    const ForkSafeLock lock(mutex_);
    run = run_;
  }
  if (run != nullptr) (void)wait_interruptibly(run->finished, Deadline::earlier(deadline, run->overdue));
}

HealthProbe::Outcome HealthProbe::latest() const {
  const ForkSafeLock lock(mutex_);
  if (run_ != nullptr && run_->finished.is_set()) return run_->outcome;
  if (run_ == nullptr || !run_->overdue.expired()) return previous_;
  return {Error{ErrorCode::timeout, fmt::format("no response within {} ms", timeout_ms_)}, previous_.finished_ns};
}

}  // namespace ragfs

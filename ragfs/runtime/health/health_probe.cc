#include "ragfs/runtime/health/health_probe.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <atomic>
#include <cerrno>
#include <exception>
#include <system_error>
#include <utility>

#include "ragfs/backends/local/local_file_system.h"
#include "ragfs/backends/s3/s3_file_system.h"
#include "ragfs/backends/sql/sql_file_system.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/features.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/clients/redis/redis_client.h"

namespace ragfs {
namespace {

// The time after its deadline in which a check can still return its own, more precise error.
constexpr int64_t kOverdueMarginMs = 500;
constexpr int64_t kInterruptTimeoutMs = 1'000;

Result<void> reach_storage(FileSystem& backend, Deadline deadline) {
  Context context;
  context.deadline = deadline;
  if constexpr (feature::kS3.built) {
    // A GET of a key that does not exist. A listing costs ten times as much, and a HEAD cannot tell a missing bucket
    // from a missing key.
    if (const auto* store = dynamic_cast<const s3::S3FileSystem*>(&backend)) {
      const s3::Bucket& bucket = store->bucket();
      std::string key = fmt::format("{}{}health", bucket.endpoint().key_base, s3::kReservedPrefix);
      return drop_value(bucket.parse_get(bucket.send(context, s3::Bucket::get_request(std::move(key), 0, 0))));
    }
  }
  if (const auto* local = dynamic_cast<const LocalFileSystem*>(&backend)) local->root().follow();
  if (auto* database = dynamic_cast<SqlFileSystem*>(&backend)) {
    const Result<FileInfo> root = backend.stat(context, PathView());
    if (!root || !database->are_writes_blocked(deadline)) return drop_value(root);
    return fail(ErrorCode::read_only, "another session holds the database's write lock");
  }
  if (backend.traits().type != "queuefs") return drop_value(backend.stat(context, PathView()));
  // queuefs answers for its root without asking its store.
  const Result<FileInfo> queue = backend.stat(context, PathView::from_normal("/ragfs-health"));
  if (queue || queue.error().code == ErrorCode::not_found) return {};
  return std::unexpected(queue.error());
}

}  // namespace

HealthCheck backend_check(std::weak_ptr<FileSystem> backend) {
  return [weak = std::move(backend)](Deadline deadline) {
    const std::shared_ptr<FileSystem> mounted = weak.lock();
    return mounted == nullptr ? Result<void>() : reach_storage(*mounted, deadline);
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
      const InterruptScope scope([this] { return interrupted.load(); });
      if (Result<void> result = check(deadline); !result) outcome.error = std::move(result.error());
    } catch (const std::exception& exception) {
      outcome.error = Error{ErrorCode::internal, exception.what()};
    }
    outcome.finished_ns = Clock::system().monotonic_ns();
    finished.set();
  }

  Deadline overdue;
  std::atomic<bool> interrupted{false};
  OneShotEvent finished;
  Outcome outcome;  // may be read after `finished`
};

HealthProbe::HealthProbe(HealthCheck check, int64_t timeout_ms)
    : check_(std::move(check)),
      timeout_ms_(timeout_ms),
      fork_guard_([this]() RAGFS_NO_THREAD_SAFETY_ANALYSIS { abandon(&run_, &thread_); }) {}

HealthProbe::~HealthProbe() {
  if (run_ == nullptr) return;
  run_->interrupted = true;
  if (!run_->finished.wait_until(Deadline::in_ms(kInterruptTimeoutMs))) thread_.detach();
}

void HealthProbe::start() {
  const ForkSafeLock lock(mutex_);
  if (run_ != nullptr && !run_->finished.is_set()) return;
  if (run_ != nullptr) previous_ = run_->outcome;
  const auto run = std::make_shared<Run>();
  run->overdue = Deadline::in_ms(timeout_ms_ + kOverdueMarginMs);
  try {
    Thread next([run, check = check_, timeout_ms = timeout_ms_] { run->execute(check, Deadline::in_ms(timeout_ms)); });
    // The finished thread may still need a DeferFork to exit, so it must not be joined under this lock.
    if (thread_.joinable()) thread_.detach();
    thread_ = std::move(next);
    run_ = run;
  } catch (const std::system_error&) {
    // The process is at its limit of threads. The previous result stays in effect.
  }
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

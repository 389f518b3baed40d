#include "ragfs/cache/read_executor.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/cache/mount_state.h"

namespace ragfs {

ReadExecutor::ReadExecutor(size_t width)
    : width_(width), pool_({.name = "ragfs-read", .max_threads = kMaxWidening * width - 1}, [this] { run(); }) {}

void ReadExecutor::request_workers(const std::shared_ptr<Batch>& batch, size_t workers) {
  for (size_t i = 0; i < workers && tickets_.size() < kMaxTickets; ++i) tickets_.push_back(batch);
  // If no thread can be started, the caller runs all items.
  for (size_t i = 0; i < workers && awake_ < std::max(workers, width_ - 1) && pool_.wake(); ++i) ++awake_;
}

// Only an object store (the trait recursive_listing) gets more than width_ reads. A database has a fixed pool of
// connections, so more threads would only wait for it.
void ReadExecutor::for_each_read(const MountState& mount, size_t count, const std::function<void(size_t)>& work) {
  if (count <= width_ || !mount.backend().traits().recursive_listing) return for_each(count, work);
  // Runs latency / kIntervalNs reads at once, so that one completes per interval. The latency is the 10th percentile,
  // which excludes the queueing that these reads cause.
  constexpr uint64_t kIntervalNs = 250'000;
  LatencySnapshot latency = mount.read_latency().snapshot();
  if (latency.count == 0) latency = mount.list_latency().snapshot();
  for_each(count, work, std::clamp<size_t>(latency.quantile_ns(0.1) / kIntervalNs, width_, width_ * kMaxWidening));
}

void ReadExecutor::for_each(size_t count, const std::function<void(size_t)>& work, size_t width) {
  if (count <= 1 || width <= 1) {
    for (size_t i = 0; i < count; ++i) work(i);
    return;
  }
  auto batch = std::make_shared<Batch>();
  batch->work = &work;
  batch->count = count;
  batch->caller = InterruptScope::current();
  {
    MutexLock lock(mutex_);
    request_workers(batch, std::min(width, count) - 1);
  }
  batch->run_items();
  MutexLock lock(mutex_);
  std::erase(tickets_, batch);
  while (batch->workers > 0 && wait_interruptibly(worker_finished_, mutex_, Deadline::never())) {
  }
  // After an interrupt, the workers still use `work` until they have noticed it too.
  while (batch->workers > 0) worker_finished_.wait_until(mutex_, Deadline::never());
}

std::shared_ptr<ReadExecutor::Batch> ReadExecutor::next_batch(const std::shared_ptr<Batch>& done) {
  MutexLock lock(mutex_);
  if (done != nullptr) {
    --done->workers;
    worker_finished_.notify_all();
  }
  if (tickets_.empty()) {
    --awake_;
    return nullptr;
  }
  std::shared_ptr<Batch> batch = std::move(tickets_.front());
  tickets_.pop_front();
  ++batch->workers;
  return batch;
}

void ReadExecutor::run() {
  std::shared_ptr<Batch> batch;
  while ((batch = next_batch(batch)) != nullptr) {
    std::optional<InterruptScope> scope;
    if (batch->caller != nullptr) scope.emplace([caller = batch->caller] { return caller->interrupted(); });
    batch->run_items();
  }
}

}  // namespace ragfs

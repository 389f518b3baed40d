#include "ragfs/base/parallel_loop.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "ragfs/base/interrupt.h"

namespace ragfs {

ParallelLoop::ParallelLoop(Options options)
    : width_(options.width), pool_({.name = options.name, .max_threads = options.max_width - 1}, [this] { run(); }) {}

void ParallelLoop::request_workers(const std::shared_ptr<Batch>& batch, size_t workers) {
  for (size_t i = 0; i < workers && tickets_.size() < kMaxTickets; ++i) tickets_.push_back(batch);
  // If no thread can be started, the caller runs all items.
  for (size_t i = 0; i < workers && awake_ < std::max(workers, width_ - 1) && pool_.wake(); ++i) ++awake_;
}

void ParallelLoop::for_each(size_t count, size_t width, const std::function<void(size_t)>& work) {
  if (count <= 1 || width <= 1) {
    for (size_t i = 0; i < count; ++i) work(i);
    return;
  }
  auto batch = std::make_shared<Batch>();
  batch->work = &work;
  batch->count = count;
  batch->cancellation = thread_cancellation();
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

std::shared_ptr<ParallelLoop::Batch> ParallelLoop::next_batch(const std::shared_ptr<Batch>& done) {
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

void ParallelLoop::run() {
  std::shared_ptr<Batch> batch;
  while ((batch = next_batch(batch)) != nullptr) {
    std::optional<InterruptScope> scope;
    if (batch->cancellation != nullptr) scope.emplace(*batch->cancellation);
    batch->run_items();
  }
}

void parallel_for(const char* thread_name, size_t count, size_t width, const std::function<void(size_t)>& work) {
  if (count <= 1 || width <= 1) {  // saves the creation of a pool
    for (size_t i = 0; i < count; ++i) work(i);
    return;
  }
  ParallelLoop({.name = thread_name, .width = width, .max_width = width}).for_each(count, width, work);
}

}  // namespace ragfs

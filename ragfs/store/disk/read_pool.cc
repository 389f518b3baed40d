#include "ragfs/store/disk/read_pool.h"

#include <utility>

namespace ragfs {

ReadPool::ReadPool(size_t threads, size_t max_queued)
    : max_queued_(max_queued), pool_({.name = "ragfs-disk-read", .max_threads = threads}, [this] { work(); }) {}

ReadPool::~ReadPool() { stop(); }

ReadPool::Outcome ReadPool::run(std::function<void()> job, Deadline deadline, const std::function<bool()>& give_up) {
  auto queued = std::make_shared<Job>();
  queued->work = std::move(job);
  {
    const MutexLock lock(mutex_);
    if (stopping_) return Outcome::stopped;
    if (queue_.size() >= max_queued_ || !pool_.wake()) return Outcome::full;
    queue_.push_back(queued);
  }
  constexpr int64_t kPollMs = 10;
  while (!queued->finished.wait_until(Deadline::earlier(deadline, Deadline::in_ms(kPollMs)))) {
    if (deadline.expired() || give_up()) return Outcome::timed_out;
  }
  return queued->dropped ? Outcome::stopped : Outcome::done;
}

void ReadPool::work() {
  while (true) {
    std::shared_ptr<Job> job;
    {
      const MutexLock lock(mutex_);
      if (queue_.empty()) return;
      job = std::move(queue_.front());
      queue_.pop_front();
    }
    job->work();
    job->work = nullptr;  // releases the job's captures before run() returns `done`
    job->finished.set();
  }
}

void ReadPool::stop() {
  std::deque<std::shared_ptr<Job>> cancelled;
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    cancelled.swap(queue_);
  }
  for (const auto& job : cancelled) {
    job->dropped = true;
    job->finished.set();
  }
  pool_.stop();
}

}  // namespace ragfs

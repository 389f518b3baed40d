#include "ragfs/store/disk/read_pool.h"

#include <utility>

namespace ragfs {

ReadPool::ReadPool(size_t threads, size_t max_queued) : max_queued_(max_queued) {
  for (size_t i = 0; i < threads; ++i) threads_.emplace_back([this] { work(); });
}

ReadPool::~ReadPool() { stop(); }

ReadPool::Outcome ReadPool::run(std::function<void()> job, Deadline deadline, const std::function<bool()>& give_up) {
  auto queued = std::make_shared<Job>();
  queued->work = std::move(job);
  {
    const MutexLock lock(mutex_);
    if (stopping_) return Outcome::stopped;
    if (queue_.size() >= max_queued_) return Outcome::full;
    queue_.push_back(queued);
    changed_.notify_one();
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
      while (!stopping_ && queue_.empty()) changed_.wait_until(mutex_, Deadline::never());
      if (stopping_) return;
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
    changed_.notify_all();
  }
  for (const auto& job : cancelled) {
    job->dropped = true;
    job->finished.set();
  }
  for (std::thread& thread : threads_) {
    if (thread.joinable()) thread.join();
  }
}

}  // namespace ragfs

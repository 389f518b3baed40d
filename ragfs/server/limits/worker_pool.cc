#include "ragfs/server/limits/worker_pool.h"

#include <algorithm>

#include "ragfs/base/check.h"
#include "ragfs/locks/manager/lock_wait.h"

namespace ragfs::server {
namespace {

size_t quarters_of(size_t total, size_t quarters) { return std::max<size_t>(1, total * quarters / 4); }

}  // namespace

WorkerPool::WorkerPool(size_t threads, size_t queue_limit)
    : thread_count_(threads),
      queue_limit_(queue_limit),
      pool_({.name = "ragfs-worker", .max_threads = threads, .kept_threads = 1}, [this] { run(); }) {}

WorkerPool::~WorkerPool() { stop(); }

bool WorkerPool::submit(Job&& job, JobClass job_class) { return enqueue(std::move(job), job_class, true); }

bool WorkerPool::submit_unbounded(Job&& job, JobClass job_class) { return enqueue(std::move(job), job_class, false); }

size_t WorkerPool::caller_total(size_t caller, size_t Queue::* field) const {
  size_t total = 0;
  for (auto it = queues_.lower_bound({caller, false}); it != queues_.end() && it->first.caller == caller; ++it) {
    total += it->second.*field;
  }
  return total;
}

bool WorkerPool::has_room(JobClass job_class) const {
  if (limited_ >= queue_limit_) return false;
  const auto queue = queues_.find(job_class);
  if (job_class.scan && queue != queues_.end() && queue->second.limited >= quarters_of(queue_limit_, 1)) return false;
  return job_class.caller == 0 || caller_total(job_class.caller, &Queue::limited) < quarters_of(queue_limit_, 3);
}

bool WorkerPool::may_start(JobClass job_class) const {
  // After stop(), the limits are lifted, so that all threads empty the queues.
  if (stopping_) return true;
  if (busy_ >= thread_count_) return false;
  if (job_class.scan && running_scans_ >= quarters_of(thread_count_, 2)) return false;
  if (job_class.caller == 0) return true;
  if (job_class.scan && queues_.at(job_class).running >= quarters_of(thread_count_, 1)) return false;
  return caller_total(job_class.caller, &Queue::running) < quarters_of(thread_count_, 3);
}

// Prefers the queue with the fewest running jobs and, among those, the one whose first job was submitted first.
WorkerPool::Queues::iterator WorkerPool::next_queue() {
  const auto rank = [](const Queue& queue) { return std::pair(queue.running, queue.jobs.front().sequence); };
  auto best = queues_.end();
  for (auto it = queues_.begin(); it != queues_.end(); ++it) {
    if (it->second.jobs.empty() || !may_start(it->first)) continue;
    if (best == queues_.end() || rank(it->second) < rank(best->second)) best = it;
  }
  return best;
}

bool WorkerPool::enqueue(Job&& job, JobClass job_class, bool limited) {
  // The first thread stays, so an accepted job runs even if no further thread can be started.
  if (pool_.threads() == 0 && !pool_.wake()) return false;
  {
    const MutexLock lock(mutex_);
    if (stopping_ || (limited && !has_room(job_class))) return false;
    Queue& queue = queues_[job_class];
    queue.jobs.push_back({std::move(job), next_sequence_++, limited});
    queue.limited += limited ? 1 : 0;
    limited_ += limited ? 1 : 0;
    ++queued_;
    if (lock_waiters_ > 0) wake_if_needed();
  }
  (void)pool_.wake();
  return true;
}

void WorkerPool::stop() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
  }
  for (size_t jobs = std::min(queued(), thread_count_); jobs > 0; --jobs) (void)pool_.wake();
  pool_.stop();
  spare_.stop();
}

void WorkerPool::set_running(Queues::iterator queue, bool is_running) {
  RAGFS_DCHECK(is_running || (queue->second.running > 0 && busy_ > 0));
  const auto update = [&](size_t& count) { count = is_running ? count + 1 : count - 1; };
  update(queue->second.running);
  update(busy_);
  if (queue->first.scan) update(running_scans_);
}

bool WorkerPool::set_lock_waiter(Queues::iterator queue, bool is_waiting) {
  const MutexLock lock(mutex_);
  if (is_waiting && lock_waiters_ >= kMaxLockWaiters) return false;
  const auto update = [&](size_t& count) { count = is_waiting ? count + 1 : count - 1; };
  update(queue->second.lock_waiters);
  update(lock_waiters_);
  set_running(queue, !is_waiting);
  wake_if_needed();
  return is_waiting;
}

void WorkerPool::wake_if_needed() {
  if (queued_ == 0 || next_queue() == queues_.end()) return;
  (void)pool_.wake();
  if (lock_waiters_ > 0 && busy_ + lock_waiters_ >= thread_count_) (void)spare_.wake();
}

void WorkerPool::run() {
  for (bool has_run_job = false;; has_run_job = true) {
    Job job;
    Queues::iterator it;  // stays valid while the job runs, because a queue with a running job is not erased
    {
      const MutexLock lock(mutex_);
      it = next_queue();
      if (it == queues_.end()) return;
      Queue& queue = it->second;
      const size_t limited = queue.jobs.front().limited ? 1 : 0;
      job = std::move(queue.jobs.front().job);
      queue.jobs.pop_front();
      RAGFS_DCHECK(queued_ > 0 && queue.limited >= limited && limited_ >= queue.limited);
      queue.limited -= limited;
      limited_ -= limited;
      --queued_;
      set_running(it, true);
      // The end of a job wakes no thread, but can unblock two queues: through its caller's limit and the scan limit.
      // This thread serves only one of them, so it wakes another thread.
      if (has_run_job || lock_waiters_ > 0) wake_if_needed();
    }
    bool is_lock_waiter = false;
    const LockWait::Observer observer([&](bool is_waiting) {
      if (is_waiting != is_lock_waiter) is_lock_waiter = set_lock_waiter(it, is_waiting);
    });
    job();
    RAGFS_DCHECK(!is_lock_waiter);
    job = nullptr;  // destroys the captures without the lock, and while the job still counts as running
    const MutexLock lock(mutex_);
    set_running(it, false);
    if (it->second.running + it->second.lock_waiters == 0 && it->second.jobs.empty()) queues_.erase(it);
  }
}

size_t WorkerPool::queued() const {
  const MutexLock lock(mutex_);
  return queued_;
}

size_t WorkerPool::busy() const {
  const MutexLock lock(mutex_);
  return busy_;
}

}  // namespace ragfs::server

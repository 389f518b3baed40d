// WorkerPool: a fair, bounded queue for file system calls that may block.
//
// It keeps those calls off the event loops. A job must never wait for a client.
//
// Each JobClass has its own queue, and the queue with the fewest running jobs goes first. Jobs are not preempted, so
// these limits reserve capacity as well:
// - The jobs of one bearer token use at most 3/4 of the threads and 3/4 of the queue limit.
// - The scans of one bearer token use at most 1/4 of the threads and 1/4 of the queue limit.
// - All scans together use at most half of the threads.
// Caller 0 has no token and is exempt from the per-token limits, except that its scans use at most 1/4 of the queue
// limit.
//
// Up to kMaxLockWaiters jobs that wait for a path lock count against none of these limits, and spare threads take their
// place. Such a job continues as soon as its wait ends, so the limits can be exceeded until it is done.
// Thread-safety: all methods may be called from any thread, but stop() from only one.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"

namespace ragfs::server {

// Selects the queue and the limits that apply to a job.
struct JobClass {
  size_t caller = 0;  // the number of a bearer token; 0 = the server itself, or a client without a token
  bool scan = false;  // the work grows with the size of a tree or file, as for grep
  auto operator<=>(const JobClass&) const = default;
};

class WorkerPool {
 public:
  using Job = std::move_only_function<void()>;

  static constexpr size_t kMaxLockWaiters = 256;

  WorkerPool(size_t threads, size_t queue_limit);
  ~WorkerPool();
  WorkerPool(const WorkerPool&) = delete;
  WorkerPool& operator=(const WorkerPool&) = delete;

  // Returns false if the queue is full, the pool has stopped, or its first thread cannot be started. In that case,
  // `job` is not moved from.
  bool submit(Job&& job, JobClass job_class = {});
  // The same without the queue limit, for jobs whose number is bounded elsewhere.
  bool submit_unbounded(Job&& job, JobClass job_class = {});
  // Runs the queued jobs, then joins the threads.
  void stop();

  size_t queued() const;
  size_t busy() const;
  size_t threads() const { return thread_count_; }  // the limit

 private:
  struct QueuedJob {
    Job job;
    uint64_t sequence = 0;  // submission order; decides between queues with equally many running jobs
    bool limited = false;   // counts against the queue limit
  };
  struct Queue {
    std::deque<QueuedJob> jobs;
    size_t limited = 0;  // queued jobs that count against the queue limit
    size_t running = 0;
    size_t lock_waiters = 0;  // not included in `running`
  };
  using Queues = std::map<JobClass, Queue>;

  bool enqueue(Job&& job, JobClass job_class, bool limited);
  bool has_room(JobClass job_class) const RAGFS_REQUIRES(mutex_);
  bool may_start(JobClass job_class) const RAGFS_REQUIRES(mutex_);
  // The sum of `field` over both queues of a caller.
  size_t caller_total(size_t caller, size_t Queue::* field) const RAGFS_REQUIRES(mutex_);
  Queues::iterator next_queue() RAGFS_REQUIRES(mutex_);  // queues_.end() if no job may start
  void set_running(Queues::iterator queue, bool is_running) RAGFS_REQUIRES(mutex_);
  // Moves a job between `running` and `lock_waiters`. Returns whether it is among the latter now.
  bool set_lock_waiter(Queues::iterator queue, bool is_waiting);
  // Wakes a thread if a queued job may start.
  void wake_if_needed() RAGFS_REQUIRES(mutex_);
  void run();

  const size_t thread_count_;
  const size_t queue_limit_;
  mutable Mutex mutex_;
  Queues queues_ RAGFS_GUARDED_BY(mutex_);  // those with queued or running jobs
  uint64_t next_sequence_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t queued_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t limited_ RAGFS_GUARDED_BY(mutex_) = 0;  // the sum of Queue::limited
  size_t running_scans_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t busy_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t lock_waiters_ RAGFS_GUARDED_BY(mutex_) = 0;
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
  ThreadPool pool_;
  ThreadPool spare_{{.name = "ragfs-worker", .max_threads = kMaxLockWaiters}, [this] { run(); }};
};

}  // namespace ragfs::server

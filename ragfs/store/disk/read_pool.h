// ReadPool: a bounded queue for the blocking reads of one disk.
//
// A caller submits a job and waits until its deadline, so a hung disk blocks only the pool's threads. The job may
// outlive the call and must own everything it uses.
//
// Thread-safety: stop() by one thread at a time; run() from any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/context.h"

namespace ragfs {

class ReadPool {
 public:
  ReadPool(size_t threads, size_t max_queued);
  ~ReadPool();
  ReadPool(const ReadPool&) = delete;
  ReadPool& operator=(const ReadPool&) = delete;

  enum class Outcome : uint8_t { done, timed_out, full, stopped };
  // Runs `job` on a pool thread and waits for it. After `timed_out`, the job may still run. `give_up` is
  // polled while waiting, and the result is `timed_out` once it returns true. After `full` (the queue has `max_queued`
  // jobs, or no thread can be started) or `stopped`, the job never runs.
  Outcome run(std::function<void()> job, Deadline deadline, const std::function<bool()>& give_up);
  // Waits for running jobs and discards queued ones.
  void stop();

 private:
  struct Job {
    std::function<void()> work;
    bool dropped = false;  // discarded by stop(); written before `finished` is set
    OneShotEvent finished;
  };
  void work();

  const size_t max_queued_;
  Mutex mutex_;
  std::deque<std::shared_ptr<Job>> queue_ RAGFS_GUARDED_BY(mutex_);
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
  ThreadPool pool_;
};

}  // namespace ragfs

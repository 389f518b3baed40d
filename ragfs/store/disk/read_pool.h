// ReadPool: a bounded queue for the blocking reads of one disk.
//
// A caller submits a job and waits for it, but at most until its deadline. A hung disk therefore blocks only the pool's
// threads for longer. The job may still run after the caller has returned, so it must own everything that it uses.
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
  // Runs `job` on a pool thread and waits for it. While it waits, it calls `give_up` periodically. The outcomes are:
  // - done: the job has finished.
  // - timed_out: the deadline has passed, or `give_up` has returned true. The job may still run.
  // - full: the queue has `max_queued` jobs, or no thread can be started. The job never runs.
  // - stopped: stop() was called. The job never runs.
  Outcome run(std::function<void()> job, Deadline deadline, const std::function<bool()>& give_up);
  // Waits for running jobs and discards queued ones.
  void stop();

 private:
  struct Job {
    std::function<void()> work;
    bool dropped = false;  // stop() has discarded the job; written before `finished` is set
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

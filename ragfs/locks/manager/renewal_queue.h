// RenewalQueue: runs the renewals of lock files in parallel, so that a hanging renewal does not delay the others.
//
// Each renewal gets its own thread, up to kMaxThreadsPerMount for each mount. Because the limit is per mount, a mount
// whose storage hangs cannot use up the threads that other mounts need.
// Bounds: at most one renewal per lock file is queued or running.
// Thread-safety: all methods may be called from any thread. No mutex is held during a renewal.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"

namespace ragfs {

class RenewalQueue {
 public:
  static constexpr size_t kMaxThreadsPerMount = 64;

  struct Renewal {
    std::string mount;
    const void* file = nullptr;  // only identifies the lock file
    std::function<void()> run;
  };

  ~RenewalQueue() { stop(); }

  // Queues the renewal of a lock file. Does nothing if the previous renewal of that file has not ended.
  void add(Renewal renewal);
  // Waits until all renewals have ended, the deadline, or an interrupt.
  void wait(Deadline deadline);
  // Stops the queue permanently: starts no further renewal, and waits for the running ones. A running renewal must
  // check stopping() and end early.
  void stop();
  bool stopping() const { return stop_.is_requested(); }
  const Cancellation& cancellation() const { return stop_; }

 private:
  struct MountQueue {
    std::deque<Renewal> waiting;
    size_t running = 0;
  };

  std::optional<Renewal> take();
  void work();

  Cancellation stop_;
  Mutex mutex_;
  CondVar all_ended_;
  std::map<std::string, MountQueue> mounts_ RAGFS_GUARDED_BY(mutex_);
  std::set<const void*> unfinished_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool pool_{{.name = "ragfs-renewal", .max_threads = 16 * kMaxThreadsPerMount, .idle_ms = 100},
                   [this] { work(); }};
};

}  // namespace ragfs

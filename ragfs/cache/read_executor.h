// ReadExecutor: runs the backend reads of one batch concurrently.
//
// The calling thread takes part and runs every item that no worker has started, so it never waits for queued work.
// Work that outlives its call belongs on the PrefetchExecutor.
// A batch queues one "ticket" for each worker that it wants. A worker takes a ticket and runs items until none is left.
// Bounds: kMaxWidening * width - 1 threads and kMaxTickets queued tickets.
// Thread-safety: all methods may be called from any thread. No lock is held while an item runs.
#pragma once

#include <atomic>
#include <cstddef>
#include <deque>
#include <functional>
#include <memory>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"

namespace ragfs {

class MountState;

class ReadExecutor {
 public:
  // `width`: the usual number of concurrent items of one batch, including the caller's; at least 1.
  explicit ReadExecutor(size_t width);

  // Calls work(0) to work(count - 1) in any order and waits for all of them. `work` must not throw.
  void for_each(size_t count, const std::function<void(size_t)>& work) { for_each(count, work, width_); }
  // The same for reads from `mount`. For an object store with a high latency, up to kMaxWidening * width reads run at
  // once.
  void for_each_read(const MountState& mount, size_t count, const std::function<void(size_t)>& work);

 private:
  static constexpr size_t kMaxWidening = 3;  // 3 * 16 reads leave 16 of an S3 mount's 64 sessions to other calls
  static constexpr size_t kMaxTickets = 1024;
  struct Batch {
    const std::function<void(size_t)>* work = nullptr;
    size_t count = 0;
    const InterruptScope* caller = nullptr;  // its interrupt also applies to the workers
    std::atomic<size_t> next{0};
    size_t workers = 0;  // workers running this batch; guarded by mutex_
    void run_items() {
      for (size_t i = next.fetch_add(1); i < count; i = next.fetch_add(1)) (*work)(i);
    }
  };

  void for_each(size_t count, const std::function<void(size_t)>& work, size_t width);
  void request_workers(const std::shared_ptr<Batch>& batch, size_t workers) RAGFS_REQUIRES(mutex_);
  // Leaves the batch `done`, unless it is nullptr, and takes the next ticket. Returns nullptr if there is none.
  std::shared_ptr<Batch> next_batch(const std::shared_ptr<Batch>& done);
  void run();

  const size_t width_;
  Mutex mutex_;
  CondVar worker_finished_;
  size_t awake_ RAGFS_GUARDED_BY(mutex_) = 0;                            // pending and running calls of run()
  std::deque<std::shared_ptr<Batch>> tickets_ RAGFS_GUARDED_BY(mutex_);  // one element per requested worker
  ThreadPool pool_;
};

}  // namespace ragfs

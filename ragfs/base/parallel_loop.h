// ParallelLoop and parallel_for(): call a function for each index of a range, on several threads.
//
// The calling thread takes part and runs every item that no worker has started, so it never waits for queued work.
// An interrupt of the caller (interrupt.h) also applies to its workers.
// A batch queues one "ticket" for each worker that it wants. A worker takes a ticket and runs items until none is left.
// Bounds: max_width - 1 threads and kMaxTickets queued tickets.
// Thread safety: all functions may be called from any thread. No lock is held while an item runs.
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

// Keeps its threads between batches, and shares them among concurrent batches.
class ParallelLoop {
 public:
  // A width is a number of concurrent items, including the caller's. It is at least 1.
  struct Options {
    const char* name;  // see Thread
    size_t width;      // concurrent batches share width - 1 workers, unless one of them is wider
    size_t max_width;
  };

  explicit ParallelLoop(Options options);

  // Starts work(0) to work(count - 1) in order, up to `width` at once, and waits for all. `work` must not throw.
  void for_each(size_t count, size_t width, const std::function<void(size_t)>& work);

 private:
  static constexpr size_t kMaxTickets = 1024;
  struct Batch {
    const std::function<void(size_t)>* work = nullptr;
    size_t count = 0;
    const Cancellation* cancellation = nullptr;  // of the caller's thread
    std::atomic<size_t> next{0};
    size_t workers = 0;  // workers running this batch; guarded by mutex_
    void run_items() {
      for (size_t i = next.fetch_add(1); i < count; i = next.fetch_add(1)) (*work)(i);
    }
  };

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

// Like ParallelLoop::for_each(), on threads that belong to this call. An item that waits delays no other caller.
void parallel_for(const char* thread_name, size_t count, size_t width, const std::function<void(size_t)>& work);

}  // namespace ragfs

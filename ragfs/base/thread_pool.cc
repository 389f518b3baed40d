#include "ragfs/base/thread_pool.h"

#include <algorithm>
#include <atomic>
#include <list>
#include <utility>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"

namespace ragfs {

class ThreadPool::Impl {
 public:
  Impl(Options options, std::function<void()> work) : options_(options), work_(std::move(work)) {}

  Result<void> wake() {
    Worker* woken = nullptr;
    {
      const MutexLock lock(mutex_);
      if (stopping_) return fail(ErrorCode::cancelled, "the thread pool has stopped");
      if (!idle_.empty()) {
        woken = idle_.back();
        idle_.pop_back();
      } else if (threads_ < options_.max_threads) {
        if (auto started = start_thread(); !started && threads_ == 0) return started;
      }
      pending_ = std::min(pending_ + 1, options_.max_threads);
    }
    if (woken != nullptr) woken->wakeup.notify_one();  // without the mutex, which that thread needs next
    return {};
  }

  Result<void> wake_at(Deadline time) {
    const MutexLock lock(mutex_);
    if (stopping_) return fail(ErrorCode::cancelled, "the thread pool has stopped");
    if (time.at_monotonic_ns() >= timer_.at_monotonic_ns()) return {};
    if (threads_ == 0) {
      RAGFS_RETURN_IF_ERROR(start_thread());
    }
    timer_ = time;
    if (!idle_.empty()) idle_.back()->wakeup.notify_one();
    return {};
  }

  void stop() {
    std::vector<Thread> threads;  // joined after the lock is released
    const MutexLock lock(mutex_);
    stopping_ = true;
    for (Worker& worker : workers_) {
      threads.push_back(std::move(worker.thread));
      worker.wakeup.notify_one();
    }
    threads.push_back(std::move(retired_));
  }

  size_t threads() const { return threads_; }

 private:
  // Reused but never erased, so that wake() can notify it without the mutex.
  struct Worker {
    CondVar wakeup;
    Thread thread;  // not joinable if the slot is free
  };

  Result<void> start_thread() RAGFS_REQUIRES(mutex_) {
    const auto free = std::ranges::find_if(workers_, [](const Worker& each) { return !each.thread.joinable(); });
    Worker* const worker = free != workers_.end() ? &*free : &workers_.emplace_back();
    idle_.reserve(workers_.size());  // a thread could not report a failed allocation
    Result<void> started = worker->thread.start(options_.name, [this, worker] {
      while (wait_for_call(*worker)) work_();
    });
    if (started) ++threads_;
    return started;
  }

  // Returns false if the thread must end.
  bool wait_for_call(Worker& worker) {
    Thread previous;  // joined after the lock is released
    const MutexLock lock(mutex_);
    const Deadline idle_until = Deadline::in_ms(options_.idle_ms);
    while (pending_ == 0 && (stopping_ || !timer_.expired())) {
      const bool stays = !timer_.is_never() || threads_ <= options_.kept_threads;
      if (stopping_ || (!stays && idle_until.expired())) {
        --threads_;
        previous = std::exchange(retired_, std::move(worker.thread));  // after stop(), both are empty
        return false;
      }
      idle_.push_back(&worker);
      worker.wakeup.wait_until(mutex_, stays ? timer_ : idle_until);
      std::erase(idle_, &worker);
    }
    if (pending_ > 0) --pending_;
    timer_ = Deadline::never();
    return true;
  }

  void reset_in_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
    abandon(&mutex_, &threads_, &pending_, &timer_, &workers_, &idle_, &retired_);
  }

  const Options options_;
  const std::function<void()> work_;
  Mutex mutex_;
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
  std::atomic<size_t> threads_{0};               // changed under the mutex
  size_t pending_ RAGFS_GUARDED_BY(mutex_) = 0;  // requested calls that have not begun
  Deadline timer_ RAGFS_GUARDED_BY(mutex_);
  std::list<Worker> workers_ RAGFS_GUARDED_BY(mutex_);
  // A stack. If the threads took turns, a light load would keep all of them from ending.
  std::vector<Worker*> idle_ RAGFS_GUARDED_BY(mutex_);
  // The thread that has ended last. It cannot join itself, so the next one that ends, or stop(), joins it.
  Thread retired_ RAGFS_GUARDED_BY(mutex_);
  const ForkGuard fork_guard_{[this] { reset_in_child(); }};
};

ThreadPool::ThreadPool(Options options, std::function<void()> work)
    : impl_(std::make_unique<Impl>(options, std::move(work))) {}

ThreadPool::~ThreadPool() { stop(); }

Result<void> ThreadPool::wake() { return impl_->wake(); }
Result<void> ThreadPool::wake_at(Deadline time) { return impl_->wake_at(time); }
void ThreadPool::stop() { impl_->stop(); }
size_t ThreadPool::threads() const { return impl_->threads(); }

}  // namespace ragfs

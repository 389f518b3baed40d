// PrefetchExecutor: runs best-effort prefetch tasks on a thread pool, by priority and within a budget of bytes.
//
// If the queue is full, a new task replaces the oldest task of the lowest queued priority, provided that this priority
// is below its own. Otherwise the new task is dropped. Each task has an *owner*: the mount that has submitted it, which
// is identified by its CacheCounters.
//
// Under heavy read load, prefetching costs the readers more time in contention and wake-ups than it saves them. It is
// therefore throttled by the *read rate*: the hits and misses per second of all owners, for files and listings.
// - While tasks keep arriving, one idle thread acts as the *monitor*. It wakes every kTickNs, and measures the read
//   rate over windows of kWindowNs. While the rate is too high, it wakes only once per window. The monitor also polls
//   the queue, so submit() does not need to wake a thread while there is a monitor.
// - A task starts only if a recent window had a rate of at most `busy_reads_per_second`.
// - If the rate stays above that limit for kMaxBusyNs, all queued tasks are dropped, except those of priority `warm`.
// Thread-safety: all methods may be called from any thread. No lock is held while a task runs.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/cache/prefetch/prefetch_budget.h"
#include "ragfs/cache/prefetch/prefetch_config.h"
#include "ragfs/cache/stats/cache_counters.h"

namespace ragfs {

// `warm` is for loading the hot keys (Prefetcher::warm()). It is the lowest priority, but throttling never drops such
// tasks.
enum class PrefetchPriority : uint8_t { warm, low, normal, high };
inline constexpr size_t kPrefetchPriorities = 4;

class PrefetchExecutor {
 public:
  // `config` must be valid. `clock` drives the byte budget, and `rate_clock` the measurement of the read rate.
  PrefetchExecutor(const PrefetchConfig& config, const Clock& clock, const Clock& rate_clock = Clock::system())
      : config_(config), budget_(config.bytes_per_second, clock), rate_clock_(rate_clock) {}
  // Drops the queued tasks and waits for the running ones. All owners must have called stop().
  ~PrefetchExecutor();
  PrefetchExecutor(const PrefetchExecutor&) = delete;
  PrefetchExecutor& operator=(const PrefetchExecutor&) = delete;

  // Queues the task, or drops it and counts the drop. `task` must not throw.
  void submit(CacheCounters& owner, PrefetchPriority priority, std::function<void()> task);
  // A task calls this before each backend read, and ends if it returns false. It returns false after stop(), or if the
  // byte budget is exhausted. The latter case is counted as a dropped task.
  bool may_continue(CacheCounters& owner);
  void spend(uint64_t bytes) { budget_.spend(bytes); }
  // True while the read rate is too high, so that readers can skip planning prefetches. It costs only one relaxed
  // atomic load.
  bool busy() const noexcept { return busy_.load(std::memory_order_relaxed); }

  // Drops the owner's queued and future tasks, and waits for its running tasks. Returns false if some are still running
  // at the deadline.
  bool stop(CacheCounters& owner, Deadline deadline);
  // Call it after stop() has returned true and before `owner` is destroyed.
  void remove_owner(const CacheCounters& owner);

  // Waits until no task is queued or running. Returns false at the deadline.
  bool wait_until_idle(Deadline deadline);
  size_t queued() const;
  // True if all threads, including the monitor, sleep until the next task. For tests.
  bool is_sleeping() const;
  size_t threads() const { return pool_.threads(); }

  const PrefetchConfig& config() const { return config_; }

 private:
  struct Task {
    CacheCounters* owner = nullptr;
    std::function<void()> run;
  };
  struct Owner {
    size_t running = 0;
    bool stopped = false;
  };

  static constexpr int64_t kTickNs = 1'000'000;
  static constexpr int64_t kWindowNs = 5 * kTickNs;
  static constexpr int64_t kFreshNs = 20 * kTickNs;  // how long a measurement stays valid
  static constexpr int64_t kMaxBusyNs = 100 * kTickNs;
  // The monitor continues for this long after the last submit().
  static constexpr int64_t kSleepAfterNs = 100 * kTickNs;

  bool is_throttling_enabled() const { return config_.busy_reads_per_second != 0; }
  // True if a task may start: throttling is disabled, or the last measurement is still valid and showed a low rate.
  bool may_begin() const RAGFS_REQUIRES(mutex_);
  // True if the monitor is not needed: the queue is empty, the rate is low and no task has arrived recently.
  bool may_sleep() const RAGFS_REQUIRES(mutex_);
  // Computes the read rate of the current window, and updates busy(). Does nothing until the window is complete.
  void measure_read_rate() RAGFS_REQUIRES(mutex_);
  void drop_speculative_tasks() RAGFS_REQUIRES(mutex_);  // drops all queued tasks except those of priority `warm`
  uint64_t total_reads() const RAGFS_REQUIRES(mutex_);
  Task take() RAGFS_REQUIRES(mutex_);
  // Drops one queued task whose priority is below `priority`. Returns false if there is none.
  bool make_room(PrefetchPriority priority) RAGFS_REQUIRES(mutex_);
  size_t queued_locked() const RAGFS_REQUIRES(mutex_);
  // Returns the next task for this thread, or an empty task if the thread has nothing to do. `done` is the owner of the
  // task that this thread has just finished, or nullptr. If no task may start yet and a monitor is needed, this thread
  // acts as the monitor until a task may start.
  Task next(CacheCounters* done);
  void run();

  const PrefetchConfig config_;
  PrefetchBudget budget_;
  const Clock& rate_clock_;
  std::atomic<bool> busy_{false};
  mutable Mutex mutex_;
  CondVar stop_requested_;
  CondVar task_ended_;
  bool stop_ RAGFS_GUARDED_BY(mutex_) = false;
  bool has_monitor_ RAGFS_GUARDED_BY(mutex_) = false;  // a thread is acting as the monitor
  int64_t last_submit_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t window_start_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t reads_at_window_start_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t measured_ns_ RAGFS_GUARDED_BY(mutex_) = -kFreshNs;  // end of the last window
  int64_t quiet_ns_ RAGFS_GUARDED_BY(mutex_) = 0;             // end of the last window with a low rate
  size_t running_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::array<std::deque<Task>, kPrefetchPriorities> queues_ RAGFS_GUARDED_BY(mutex_);
  std::map<const CacheCounters*, Owner> owners_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool pool_{{.name = "ragfs-prefetch", .max_threads = config_.concurrency, .idle_ms = config_.idle_ms},
                   [this] { run(); }};
};

}  // namespace ragfs

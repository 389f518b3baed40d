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

// The priority of a prefetch task. `warm` is for loading the most frequently read entries (Prefetcher::warm()). It is
// the lowest priority, but such tasks are never dropped because of a high read rate.
enum class PrefetchPriority : uint8_t { warm, low, normal, high };
inline constexpr size_t kPrefetchPriorities = 4;

class PrefetchExecutor {
 public:
  // `config` must be valid. `clock` is used to limit the prefetched bytes per second, and `rate_clock` to measure the
  // rate of cache reads.
  PrefetchExecutor(const PrefetchConfig& config, const Clock& clock, const Clock& rate_clock = Clock::system())
      : config_(config), budget_(config.bytes_per_second, clock), rate_clock_(rate_clock) {}
  // Drops the queued tasks and waits for the running ones. Every mount that has submitted tasks must have called
  // stop().
  ~PrefetchExecutor();
  PrefetchExecutor(const PrefetchExecutor&) = delete;
  PrefetchExecutor& operator=(const PrefetchExecutor&) = delete;

  // Queues the task, or drops it and counts the drop. `task` must not throw.
  void submit(CacheCounters& owner, PrefetchPriority priority, std::function<void()> task);
  // A task calls this before each backend read, and ends if the result is false. The result is false after stop(), or
  // if the limit of prefetched bytes per second has been reached. The latter case is counted as a dropped task.
  bool may_continue(CacheCounters& owner);
  void spend(uint64_t bytes) { budget_.spend(bytes); }
  // True while the read rate is too high, so that readers can skip planning prefetches. It costs only one relaxed
  // atomic load.
  bool busy() const noexcept { return busy_.load(std::memory_order_relaxed); }

  // Drops the queued and future tasks of the mount whose counters are `owner`, and waits for its running tasks. Returns
  // false if some are still running at the deadline.
  bool stop(CacheCounters& owner, Deadline deadline);
  // Forgets the mount whose counters are `owner`. Call it after stop() has returned true and before `owner` is
  // destroyed.
  void remove_owner(const CacheCounters& owner);

  // Waits until no task is queued or running. Returns false at the deadline.
  bool wait_until_idle(Deadline deadline);
  size_t queued() const;
  // True if all threads sleep until the next task arrives, so that none even measures the read rate. For tests.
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
  static constexpr int64_t kFreshNs = 20 * kTickNs;  // how long a measured read rate stays valid
  static constexpr int64_t kMaxBusyNs = 100 * kTickNs;
  // A thread keeps measuring the read rate for this long after the last submit().
  static constexpr int64_t kSleepAfterNs = 100 * kTickNs;

  bool is_throttling_enabled() const { return config_.busy_reads_per_second != 0; }
  // True if a task may start. That requires a recent measurement that showed a low read rate, unless the limit on that
  // rate is disabled.
  bool may_begin() const RAGFS_REQUIRES(mutex_);
  // True if no thread needs to measure the read rate or to poll the queue: the queue is empty, the rate is low and no
  // task has arrived recently.
  bool may_sleep() const RAGFS_REQUIRES(mutex_);
  // Computes the read rate since the previous measurement, and updates busy(). Does nothing until kWindowNs have passed
  // since that measurement.
  void measure_read_rate() RAGFS_REQUIRES(mutex_);
  void drop_speculative_tasks() RAGFS_REQUIRES(mutex_);  // drops all queued tasks except those of priority `warm`
  uint64_t total_reads() const RAGFS_REQUIRES(mutex_);
  Task take() RAGFS_REQUIRES(mutex_);
  // Drops one queued task whose priority is below `priority`. Returns false if there is none.
  bool make_room(PrefetchPriority priority) RAGFS_REQUIRES(mutex_);
  size_t queued_locked() const RAGFS_REQUIRES(mutex_);
  // Returns the next task for this thread, or an empty task if the thread has nothing to do. `done` identifies the
  // mount whose task this thread has just finished, or is nullptr. If no task may start yet, this thread may first stay
  // in the method as the monitor: the one thread that measures the read rate and polls the queue.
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
  // True while an idle thread acts as the monitor, which measures the read rate and polls the queue.
  bool has_monitor_ RAGFS_GUARDED_BY(mutex_) = false;
  int64_t last_submit_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t window_start_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t reads_at_window_start_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t measured_ns_ RAGFS_GUARDED_BY(mutex_) = -kFreshNs;  // when the read rate was last measured
  // When the read rate was last found to be low, or when the measurements resumed after a pause.
  int64_t quiet_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t running_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::array<std::deque<Task>, kPrefetchPriorities> queues_ RAGFS_GUARDED_BY(mutex_);
  std::map<const CacheCounters*, Owner> owners_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool pool_{{.name = "ragfs-prefetch", .max_threads = config_.concurrency, .idle_ms = config_.idle_ms},
                   [this] { run(); }};
};

}  // namespace ragfs

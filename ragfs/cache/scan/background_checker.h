// BackgroundChecker: compares cached entries with the backend after they were served (stale-while-revalidate, RFC
// 5861). Such an *old entry* has the Validity `revalidate_after_serving`, for one of two reasons:
//
// - It is older than `revalidate_ms`, and the mount is exclusive.
// - It is a file that only listings have confirmed for `revalidate_ms`. An object store can allow listing a file but
//   deny reading it, whereas the request for the file's version needs the permission to read.
//
// The ReplyChecker invalidates the entries that have changed, or to which the backend denies access.
// Bounds: each queue holds kMaxQueuedPaths paths. A path that does not fit is offered again when it is next read. In an
// object store, each kind of old entry has a budget of requests (docs/internals/consistency.md, "The budget of
// checks"). Each queue has its own limit on running checks, and runs only one check per path, so a request that hangs
// does not stop the other checks.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/read/reply_checker.h"
#include "ragfs/cache/scan/most_used_queue.h"

namespace ragfs {

class BackgroundChecker {
 public:
  // The references must outlive this object.
  BackgroundChecker(MountCacheState& mount, CacheCore& core, KnownDirectories& directories, ReplyChecker& replies,
                    const MountCacheConfig& config);
  ~BackgroundChecker() { stop(); }

  // Queues a revalidation of an entry that was served despite its age. With the kind `subtree`, it queues a check that
  // a directory in KnownDirectories still exists. Ignores a path that is already queued or being checked.
  void add(PathView path, ObjectKind kind);
  // Interrupts the running checks, and starts no further one. stop() also waits for them.
  void request_stop() { timer_.request_stop(); }
  void stop() {
    timer_.stop();
    workers_.stop();
  }

 private:
  static constexpr size_t kMaxQueuedPaths = 16'384;
  struct CheckQueue {
    // When the next check may start.
    Deadline ready_at() const {
      return paths.empty() || running.size() >= max_running ? Deadline::never() : paused_until;
    }

    const size_t max_running;
    // The budget of this queue: the number of backend requests that it may send per `budget_period_ms_`.
    const int64_t requests_per_period = 0;
    // Tracks how much of the budget has been spent, as a monotonic time. Each request moves this time forward by
    // `budget_period_ms_ / requests_per_period`. The queue pauses while it is more than kBurstPeriods periods ahead.
    int64_t paid_at_ns = 0;
    MostUsedQueue paths{kMaxQueuedPaths};
    std::set<Path> running = {};  // the paths that are being checked; they are not in `paths`
    Deadline paused_until = Deadline::at_ns(0);
  };
  // Keeps a listing out of the queue for some time, after its check has needed many requests or has failed.
  struct Postponement {
    Deadline until = Deadline::at_ns(0);
    int64_t backoff_ms = 0;  // the pause after the last failed check of this listing; 0 after a successful check
  };

  void enqueue(CheckQueue& queue, PathView path) RAGFS_REQUIRES(mutex_);
  // Moves the next path of `queue` to `queue.running`, and returns it. Returns nullopt if no check may start now.
  std::optional<Path> take(CheckQueue& queue);
  void pause(CheckQueue& queue, Deadline until);
  void charge(CheckQueue& queue, int64_t requests);
  bool is_postponed(PathView listing) const RAGFS_REQUIRES(mutex_);
  // Decides when `listing`, which was just checked, may be queued again.
  void schedule_next_check(const Path& listing, int64_t pages, bool has_failed);
  // Wakes a worker if any queue may start a check now. Otherwise sets the timer to the earliest time at which one may.
  void schedule() RAGFS_REQUIRES(mutex_);
  Deadline on_timer();
  // Runs at most one check from each queue.
  void run_checks();
  void run_check(CheckQueue& queue, void (BackgroundChecker::*check)(PathView));
  Context check_context() const;
  void check_file(PathView path);
  void check_listing(PathView path);
  void check_directory(PathView path);
  // Returns the number of pages that a new listing of the directory `target` is expected to have. Returns nullopt if no
  // check is needed, because the cache has no usable listing of `target` that is old enough to need revalidation.
  std::optional<int64_t> pages_of_old_listing(const CachePath& target);

  MountCacheState& mount_;
  CacheCore& core_;
  KnownDirectories& directories_;
  ReplyChecker& replies_;
  const int64_t budget_period_ms_;

  Mutex mutex_;  // guards the queues
  // The queues of listings and directories may send far fewer requests than the queue of files, because in S3 a listing
  // or the stat of a directory costs as much as twelve version checks of files.
  CheckQueue files_;
  CheckQueue listings_{.max_running = 2, .requests_per_period = 6};
  CheckQueue known_directories_{.max_running = 2, .requests_per_period = 2};
  std::map<Path, Postponement> postponed_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask timer_{"ragfs-check", [this] { return on_timer(); }};
  ThreadPool workers_{{.name = "ragfs-check",
                       .max_threads = files_.max_running + listings_.max_running + known_directories_.max_running},
                      [this] { run_checks(); }};
};

}  // namespace ragfs

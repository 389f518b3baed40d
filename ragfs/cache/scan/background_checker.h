// BackgroundChecker: compares entries with the backend after they were served. There are two reasons:
//
// - The entry is old, and the mount is exclusive (stale-while-revalidate, RFC 5861).
// - Only listings have confirmed a file. An object store can allow listing a file, and deny reading it, so such files
//   take turns in a version check, which needs the permission to read.
//
// The ReplyChecker invalidates what has changed or is denied.
// Bounds: kMaxQueuedPaths per queue; a path that finds no place is added at a later use. In an object store, each kind
// of old entry has a budget of requests (docs/internals/consistency.md, "The budget of checks"). There are 16 access
// checks per `revalidate_ms`, until one is denied. Each queue has its own limit on running checks, and a path takes
// only one place, so a request that hangs does not stop the other checks.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/read/reply_checker.h"
#include "ragfs/cache/scan/most_used_queue.h"
#include "ragfs/cache/scan/turn_queue.h"

namespace ragfs {

class BackgroundChecker {
 public:
  // The references must outlive this object.
  BackgroundChecker(MountCacheState& mount, CacheCore& core, KnownDirectories& directories, ReplyChecker& replies,
                    const MountCacheConfig& config);
  ~BackgroundChecker() { stop(); }

  // These two queue a path, at most once. The kind `subtree` stands for an entry of KnownDirectories.
  void add_old_entry(PathView path, ObjectKind kind);
  void add_access_check(PathView path);
  // Interrupts the running checks, and starts no further one. stop() also waits for them.
  void request_stop() { timer_.request_stop(); }
  void stop() {
    timer_.stop();
    workers_.stop();
  }

 private:
  static constexpr size_t kMaxQueuedPaths = 16'384;
  template <typename Paths>
  struct CheckQueue {
    // When the next check may start.
    Deadline ready_at() const {
      return paths.empty() || running.size() >= max_running ? Deadline::never() : paused_until;
    }

    const size_t max_running;
    const int64_t requests_per_period = 0;  // the budget, for charge()
    int64_t paid_at_ns = 0;                 // when the budget will have covered the requests so far
    Paths paths{kMaxQueuedPaths};
    std::set<Path> running = {};  // these are not in `paths`
    Deadline paused_until = Deadline::at_ns(0);
  };
  using OldEntries = CheckQueue<MostUsedQueue>;
  // A listing is not queued for some time after a check that was expensive or has failed.
  struct Postponement {
    Deadline until = Deadline::at_ns(0);
    int64_t backoff_ms = 0;  // 0 after a success
  };

  template <typename Queue>
  void add(Queue& queue, PathView path) RAGFS_REQUIRES(mutex_);
  // Adds the path to the running ones. Empty unless the queue is ready.
  template <typename Queue>
  std::optional<Path> take(Queue& queue);
  template <typename Queue>
  void pause(Queue& queue, Deadline until);
  void charge(OldEntries& queue, int64_t requests);
  bool is_postponed(PathView listing) const RAGFS_REQUIRES(mutex_);
  // Decides when `listing`, which was just checked, may be queued again.
  void schedule_next_check(const Path& listing, int64_t pages, bool has_failed);
  // Wakes a worker when the first queue is ready.
  void schedule() RAGFS_REQUIRES(mutex_);
  Deadline on_timer();
  // Takes one path from each queue.
  void run_checks();
  template <typename Queue>
  void run_check(Queue& queue, void (BackgroundChecker::*check)(PathView));
  Context check_context() const;
  void check_file(PathView path);
  void check_listing(PathView path);
  void check_directory(PathView path);
  void check_access(PathView path);
  // Empty unless an old listing of `target` may still be served.
  std::optional<int64_t> pages_of_old_listing(const CachePath& target);

  MountCacheState& mount_;
  CacheCore& core_;
  KnownDirectories& directories_;
  ReplyChecker& replies_;
  const bool checks_access_;
  const int64_t access_period_ms_;
  const int64_t budget_period_ms_;

  size_t access_checks_left_ = 0;  // in this period; used only by the one running access check

  Mutex mutex_;  // guards the queues
  // In S3, a listing or the stat of a directory costs as much as twelve version checks.
  OldEntries files_;
  OldEntries listings_{.max_running = 2, .requests_per_period = 6};
  OldEntries known_directories_{.max_running = 2, .requests_per_period = 2};
  CheckQueue<TurnQueue> access_{.max_running = 1};
  std::map<Path, Postponement> postponed_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask timer_{"ragfs-check", [this] { return on_timer(); }};
  ThreadPool workers_{{.name = "ragfs-check",
                       .max_threads = files_.max_running + listings_.max_running + known_directories_.max_running +
                                      access_.max_running},
                      [this] { run_checks(); }};
};

}  // namespace ragfs

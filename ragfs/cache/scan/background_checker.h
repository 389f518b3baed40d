// BackgroundChecker: compares entries with the backend after they were served, one at a time. There are two reasons:
//
// - The entry is old, and the mount is exclusive (stale-while-revalidate, RFC 5861).
// - Only listings have confirmed a file. An object store can allow listing a file, and deny reading it, so such files
//   take turns in a version check, which needs the permission to read.
//
// The ReplyChecker invalidates what has changed or is denied.
// Bounds: kMaxQueuedPaths per queue; a path that finds no place is added at a later use. In an object store, each kind
// of old entry has a budget of requests (docs/internals/consistency.md, "The budget of checks"). There are 16 access
// checks per `revalidate_ms`, until one is denied.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <map>
#include <optional>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/read/reply_checker.h"
#include "ragfs/cache/scan/most_used_queue.h"
#include "ragfs/cache/scan/turn_queue.h"

namespace ragfs {

class BackgroundChecker {
 public:
  // The references must outlive this object.
  BackgroundChecker(MountState& mount, CoherenceDomain& domain, KnownDirectories& directories, ReplyChecker& replies,
                    const CachedMountConfig& config);

  // These two queue a path, at most once. The kind `subtree` stands for an entry of KnownDirectories.
  void add_old_entry(PathView path, ObjectKind kind);
  void add_access_check(PathView path);
  // Interrupts a running check, and starts no further one. stop() also waits for it.
  void request_stop() { task_.request_stop(); }
  void stop() { task_.stop(); }

 private:
  static constexpr size_t kMaxQueuedPaths = 16'384;
  struct OldEntries {
    const int64_t requests_per_period;
    MostUsedQueue paths{kMaxQueuedPaths};
    Deadline paused_until = Deadline::at_ns(0);
    int64_t paid_at_ns = 0;  // when the budget will have covered the requests so far; used by the thread only
  };
  struct AccessChecks {
    TurnQueue paths{kMaxQueuedPaths};
    Deadline paused_until = Deadline::at_ns(0);
  };
  // A listing is not queued for some time after a check that was expensive or has failed.
  struct Postponement {
    Deadline until = Deadline::at_ns(0);
    int64_t backoff_ms = 0;  // 0 after a success
  };

  template <typename Queue>
  void add(Queue& queue, PathView path) RAGFS_REQUIRES(mutex_);
  // Empty if the queue is empty or paused.
  template <typename Queue>
  std::optional<Path> take(Queue& queue);
  void pause(OldEntries& queue, Deadline until);
  void charge(OldEntries& queue, int64_t requests);
  bool is_postponed(PathView listing) const RAGFS_REQUIRES(mutex_);
  // Decides when `listing`, which was just checked, may be queued again.
  void schedule_next_check(const Path& listing, int64_t pages, bool has_failed);
  Deadline run();
  // Takes one path from each queue.
  void run_checks();
  Context check_context() const;
  void check_file(PathView path);
  void check_listing(PathView path);
  void check_directory(PathView path);
  void check_access(PathView path);
  // Empty unless an old listing of `target` may still be served.
  std::optional<int64_t> pages_of_old_listing(const CachePath& target);

  MountState& mount_;
  CoherenceDomain& domain_;
  KnownDirectories& directories_;
  ReplyChecker& replies_;
  const bool checks_access_;
  const int64_t access_period_ms_;
  const int64_t budget_period_ms_;

  size_t access_checks_left_ = 0;  // in this period; used by the thread only

  Mutex mutex_;  // guards the queues
  // In S3, a listing or the stat of a directory costs as much as twelve version checks.
  OldEntries files_{.requests_per_period = 240};
  OldEntries listings_{.requests_per_period = 6};
  OldEntries known_directories_{.requests_per_period = 2};
  AccessChecks access_;
  std::map<Path, Postponement> postponed_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask task_{"ragfs-check", [this] { return run(); }};
};

}  // namespace ragfs

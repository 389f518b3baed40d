// BackgroundChecker: compares entries with the backend after they were served, one at a time. There are two reasons:
//
// - The entry is old, and the mount is exclusive (stale-while-revalidate, RFC 5861).
// - Only listings have confirmed a file. An object store can allow listing a file, and deny reading it, so such files
//   take turns in a version check, which needs the permission to read.
//
// The ReplyChecker invalidates what has changed or is denied.
// Bounds: kMaxQueuedPaths per queue; a path that finds its queue full is added at a later use. An object store gets one
// listing request per second on average. There are 16 access checks per `revalidate_ms`, until one is denied.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/reply_checker.h"
#include "ragfs/cache/scan/turn_queue.h"

namespace ragfs {

class BackgroundChecker {
 public:
  // The references must outlive this object.
  BackgroundChecker(MountState& mount, CoherenceDomain& domain, KnownDirectories& directories, ReplyChecker& replies,
                    const CachedMountConfig& config);

  // These two queue a path, unless it is queued already. The kind `subtree` stands for an entry of KnownDirectories.
  void add_old_entry(PathView path, ObjectKind kind);
  void add_access_check(PathView path);
  // Interrupts a running check, and starts no further one. stop() also waits for it.
  void request_stop() { task_.request_stop(); }
  void stop() { task_.stop(); }

 private:
  static constexpr size_t kMaxQueuedPaths = 16'384;
  struct Queue {
    TurnQueue paths{kMaxQueuedPaths};
    Deadline paused_until = Deadline::at_ns(0);
  };

  void add(Queue& queue, PathView path) RAGFS_REQUIRES(mutex_);
  // Empty if the queue is empty or paused.
  std::optional<Path> take(Queue& queue);
  void pause(Queue& queue, Deadline until);
  Deadline run();
  // Takes one path from each queue.
  void run_checks();
  Context check_context() const;
  void check_file(PathView path);
  void check_listing(PathView path);
  void check_directory(PathView path);
  void check_access(PathView path);
  void charge_listings(size_t requests);

  MountState& mount_;
  CoherenceDomain& domain_;
  KnownDirectories& directories_;
  ReplyChecker& replies_;
  const bool checks_access_;
  const int64_t access_period_ms_;

  // Used by the thread only.
  int64_t listings_paid_at_ns_ = 0;  // when the budget will have covered the requests so far, on the clock of Deadline
  size_t access_checks_left_ = 0;    // in this period

  Mutex mutex_;  // guards the queues
  Queue files_;
  Queue listings_;
  Queue known_directories_;
  Queue access_;
  PeriodicTask task_{"ragfs-check", [this] { return run(); }};
};

}  // namespace ragfs

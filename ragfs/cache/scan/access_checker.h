// AccessChecker: checks in the background that the files which listings keep valid may still be read.
//
// An object store can allow listing a file, and deny reading it. Its entry would then be confirmed forever. The files
// that were served take turns in a version check, which needs the permission to read. A denied file's entry is deleted.
// Bounds: 16 checks per `revalidate_ms`, until one is denied. A file that finds the queue full is added at a later use.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/mount_state.h"
#include "ragfs/cache/scan/turn_queue.h"

namespace ragfs {

class AccessChecker {
 public:
  // The references must outlive this object.
  AccessChecker(MountState& mount, CacheTiers& tiers, int64_t revalidate_ms);

  // Queues a file, unless it is queued already.
  void add(PathView path);
  // Interrupts a running check, and starts no further one.
  void stop() { task_.request_stop(); }

 private:
  static constexpr size_t kMaxQueuedFiles = 16'384;
  static constexpr size_t kChecksPerRound = 8;

  Deadline run_round();
  std::optional<Path> take_oldest();
  bool is_denied(PathView path) const;

  MountState& mount_;
  CacheTiers& tiers_;
  const int64_t period_ms_;
  Mutex mutex_;
  TurnQueue queue_ RAGFS_GUARDED_BY(mutex_){kMaxQueuedFiles};
  PeriodicTask task_{"ragfs-access", [this] { return run_round(); }};
};

}  // namespace ragfs

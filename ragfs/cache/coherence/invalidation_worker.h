// InvalidationWorker: removes invalid entries from the provider, on one background thread.
//
// It retries failed deletes. After a directory was removed or renamed, it also "sweeps" the provider: it enumerates the
// entries and deletes the invalid ones, if the provider supports that. Lookups reject these entries anyway, so both
// tasks only free space and remove the cached copies of deleted data.
// Bounds: at most `max_pending` deletes and as many removed directories are queued. If a queue is full, the invalid
// entries may stay until the provider evicts them.
// Thread-safety: all methods may be called from any thread. No lock is held across a provider call.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <optional>
#include <unordered_set>

#include "ragfs/base/backoff.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/backend_registry.h"
#include "ragfs/cache/coherence/cache_clock.h"
#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/stats/cache_counters.h"

namespace ragfs {

struct InvalidationConfig {
  size_t max_pending = 65'536;  // deletes that wait for a retry; further ones are dropped
  int64_t retry_first_ms = 50;  // delay before a failed delete is retried; doubles, with jitter
  int64_t retry_max_ms = 5'000;
  // A sweep searches the provider for invalid entries and deletes them. If removed directories are queued, a sweep
  // starts this long after the start of the previous one. With 0, it starts only when `sweep_records` directories are
  // queued.
  int64_t sweep_interval_ms = 30'000;
  // When this many removed directories are queued, the search for their invalid entries starts at once.
  size_t sweep_records = 4'096;
};

class InvalidationWorker {
 public:
  // The references must outlive this object. Its destructor discards pending work.
  InvalidationWorker(const InvalidationConfig& config, const CacheClock& clock, CacheTiers& tiers,
                     BackendRegistry& backends, CacheCounters& counters);

  // Retries the delete of `key` in the background, with exponential backoff, until the provider confirms it.
  void retry_delete(const CacheKey& key);
  // Schedules a background search that deletes the cached entries of a subtree that this process has removed or
  // replaced.
  void sweep_later(ObjectId subtree);

  // Waits until no delete is pending. Returns false at the deadline.
  bool drain(Deadline deadline);
  // Deletes the invalid entries of the mounted backends now, and returns their number.
  // Errors: not_supported, the provider's.
  Result<uint64_t> sweep();
  size_t pending() const { return pending_.load(std::memory_order_relaxed); }

 private:
  struct Retry {
    CacheKey key;
    Backoff backoff;
  };
  using Subtrees = std::unordered_set<ObjectId>;

  Deadline run();
  void schedule(Retry retry) RAGFS_REQUIRES(mutex_);
  std::optional<Retry> take_due_retry();
  void attempt(Retry retry);
  bool is_sweep_due();

  const InvalidationConfig& config_;
  const CacheClock& clock_;
  CacheTiers& tiers_;
  BackendRegistry& backends_;
  CacheCounters& counters_;

  // The number of deletes in retries_, plus the delete that is being attempted. It is changed only under the mutex.
  std::atomic<size_t> pending_{0};
  Mutex mutex_;
  CondVar idle_;
  // The failed deletes, keyed by the monotonic time of their next attempt.
  std::multimap<int64_t, Retry> retries_ RAGFS_GUARDED_BY(mutex_);
  Subtrees unswept_ RAGFS_GUARDED_BY(mutex_);
  int64_t swept_ns_ RAGFS_GUARDED_BY(mutex_);  // when the last search for invalid entries began
  // If the task's thread cannot be started, the queued work waits. The next retry_delete() or sweep_later() tries to
  // start the thread again.
  PeriodicTask task_{"ragfs-cleanup", [this] { return run(); }};
};

}  // namespace ragfs

// InvalidationWorker: removes invalid entries from the provider, on one background thread.
//
// It retries failed deletes. After a directory was removed or renamed, it sweeps a provider that can enumerate its
// entries. Both only free space and remove deleted data, because lookups reject these entries anyway.
// Bounds: at most `max_pending` deletes and as many directories. Further entries stay until the provider evicts them.
// Thread-safety: all methods may be called from any thread. No lock is held across a provider call.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <optional>
#include <unordered_set>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/cache/cache_counters.h"
#include "ragfs/cache/coherence/backend_registry.h"
#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/coherence/coherence_config.h"
#include "ragfs/cache/coherence/domain_clock.h"

namespace ragfs {

class InvalidationWorker {
 public:
  // Starts the thread.
  InvalidationWorker(const CoherenceConfig& config, const DomainClock& clock, CacheTiers& tiers,
                     BackendRegistry& backends, CacheCounters& counters);
  // Stops the thread and discards pending work.
  ~InvalidationWorker();
  InvalidationWorker(const InvalidationWorker&) = delete;
  InvalidationWorker& operator=(const InvalidationWorker&) = delete;

  // Deletes `key` until the provider confirms it, with exponential backoff.
  void retry_delete(const CacheKey& key);
  // Schedules a sweep for a subtree that this process has removed or replaced.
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
    int64_t backoff_ms;  // that precedes this attempt
  };
  using Subtrees = std::unordered_set<ObjectId>;

  void run();
  void schedule(const Retry& retry) RAGFS_REQUIRES(mutex_);
  std::optional<Retry> take_due_retry();
  void attempt(Retry retry);
  bool is_sweep_due();
  // Sleeps until there may be work. Returns false at shutdown.
  bool wait_for_work();

  const CoherenceConfig& config_;
  const DomainClock& clock_;
  CacheTiers& tiers_;
  BackendRegistry& backends_;
  CacheCounters& counters_;

  std::atomic<size_t> pending_{0};  // retries_, and the one being attempted; changed under the mutex
  Mutex mutex_;
  CondVar wake_;
  CondVar idle_;
  bool stop_ RAGFS_GUARDED_BY(mutex_) = false;
  std::multimap<int64_t, Retry> retries_ RAGFS_GUARDED_BY(mutex_);  // by their monotonic due time
  Subtrees unswept_ RAGFS_GUARDED_BY(mutex_);
  int64_t swept_ns_ RAGFS_GUARDED_BY(mutex_);  // the start of the last sweep
  Thread thread_;
};

}  // namespace ragfs

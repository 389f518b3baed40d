// CacheCore: creates and owns the parts of the cache that all cached mounts of one ProcessCache share.
//
// Lifetime: the ProcessCache creates it when it opens, and destroys it in its destructor. Each CachedFileSystem keeps
// that ProcessCache alive (ProcessCache::share_core()), so the CacheCore outlives its mounts.
//
// These are the main parts. Each part uses only parts that are declared before it.
// - BackendRegistry holds the state of each backend identity, including the Coordinator of its invalidation log.
// - CacheReader looks up entries and validates them against that log.
// - FillCoordinator reads the backend after a miss and stores the result.
// - InvalidationWorker retries failed deletes and removes invalid entries from the provider.
// - CacheWriter stores and deletes entries after a Mutation.
//
// Thread-safety: all methods may be called from any thread. A child of fork() needs a CacheCore of its own. The child
// must neither use nor destroy the inherited CacheCore or its mounts, except to call in_child().
#pragma once

#include <atomic>
#include <memory>

#include "ragfs/base/fork_guard.h"
#include "ragfs/cache/cache_core_config.h"
#include "ragfs/cache/coherence/backend_registry.h"
#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/coherence/cache_writer.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/cache/coherence/mutation_gate.h"
#include "ragfs/cache/prefetch/prefetch_executor.h"
#include "ragfs/cache/read/fill_coordinator.h"
#include "ragfs/cache/read/read_executor.h"
#include "ragfs/cache/stats/path_hints.h"

namespace ragfs {

class CacheCore {
 public:
  // `config` must be valid, and `clock` must outlive the CacheCore. `near` is the storage for a near cache, which keeps
  // copies of a remote provider's entries in this process's memory; it is nullptr if there is no near cache. All calls
  // must have returned before the CacheCore is destroyed.
  CacheCore(CacheCoreConfig config, std::shared_ptr<CacheProvider> provider, const Clock& clock = Clock::system(),
            std::shared_ptr<CacheProvider> near = nullptr);
  CacheCore(const CacheCore&) = delete;
  CacheCore& operator=(const CacheCore&) = delete;

  // Invalidates every entry of the mounted backends, in all processes. For each backend, it appends a commit for the
  // root directory's subtree to the invalidation log.
  // Errors: timeout, unavailable, cache_not_updated. If one backend fails, the other backends are still invalidated.
  Result<void> flush(Deadline deadline = Deadline::never());

  const CacheCoreConfig& config() const { return config_; }
  const CacheClock& clock() const { return clock_; }
  CacheCounters& counters() { return counters_; }
  const CacheCounters& counters() const { return counters_; }
  CacheTiers& tiers() { return tiers_; }
  BackendRegistry& backends() { return backends_; }
  MutationGate& gate() { return gate_; }
  InvalidationWorker& invalidation_worker() { return worker_; }
  FillCoordinator& fills() { return fills_; }
  CacheReader& reader() { return reader_; }
  CacheWriter& writer() { return writer_; }
  PathHints& path_hints() { return path_hints_; }
  std::atomic<int>& active_scanners() { return active_scanners_; }
  ReadExecutor& read_executor() { return read_executor_; }
  // Returns the executor that runs prefetches. It is nullptr unless prefetching or warm-up on start is enabled.
  PrefetchExecutor* prefetch_executor() { return prefetch_executor_.get(); }

  GuardedProvider& provider() { return tiers_.provider(); }
  NearTier* near() const { return tiers_.near(); }
  bool in_child() const { return in_child_.load(std::memory_order_relaxed); }

 private:
  const CacheCoreConfig config_;
  const CacheClock clock_;
  CacheCounters counters_;
  CacheTiers tiers_;
  NegativeCache negatives_;
  BackendRegistry backends_;
  CacheReader reader_;
  // gate_ starts a new CPU cache line, so that mutations, which write gate_, do not slow down hits, which read reader_.
  alignas(64) MutationGate gate_;
  FillCoordinator fills_;
  InvalidationWorker worker_;
  CacheWriter writer_;
  PathHints path_hints_;
  ReadExecutor read_executor_;
  std::unique_ptr<PrefetchExecutor> prefetch_executor_;
  std::atomic<int> active_scanners_{0};
  std::atomic<bool> in_child_{false};
  const ForkGuard fork_guard_;
};

}  // namespace ragfs

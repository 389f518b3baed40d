// CoherenceDomain: creates and owns the parts that all cached mounts of one namespace share within a process.
//
// The parts implement the protocol of docs/design.md, section 3. Each one uses only parts that are declared before it.
//   CacheReader                      looks up and validates entries
//   FillCoordinator                  reads the backend after a miss and stores the result
//   MutationRecorder, CacheWriter    the two halves of a Mutation: in-process records, then puts and deletes
//   InvalidationWorker               retries deletes and drops records
//   EpochState, BackendRegistry      invalidate everything, or one backend
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "ragfs/base/fork_guard.h"
#include "ragfs/cache/coherence/backend_registry.h"
#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/coherence/cache_writer.h"
#include "ragfs/cache/coherence/coherence_config.h"
#include "ragfs/cache/coherence/epoch_state.h"
#include "ragfs/cache/coherence/fill_coordinator.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/cache/coherence/mutation_gate.h"
#include "ragfs/cache/coherence/mutation_recorder.h"
#include "ragfs/cache/prefetch/prefetch_executor.h"
#include "ragfs/cache/read_executor.h"

namespace ragfs {

// The initial state of a domain. Active epochs are odd; an even value means that the cache is bypassed (EpochState).
struct DomainStart {
  EpochSource* epoch_source = nullptr;  // must outlive the domain's last call
  std::optional<uint64_t> epoch;        // absent = random; even = the cache starts bypassed
  std::optional<DomainState> resumed;   // of the previous run, after a warm start
  std::string incarnation;              // of the provider, when `epoch` was chosen
  std::shared_ptr<CacheProvider> near;  // memory for a near cache in front of a remote provider, or nullptr
};

class CoherenceDomain {
 public:
  // `config` must be valid. `clock` must outlive the domain.
  CoherenceDomain(CoherenceConfig config, std::shared_ptr<CacheProvider> provider, const Clock& clock = Clock::system(),
                  const DomainStart& start = {});
  // Stops the background threads. All calls must have returned.
  ~CoherenceDomain();
  CoherenceDomain(const CoherenceDomain&) = delete;
  CoherenceDomain& operator=(const CoherenceDomain&) = delete;

  // The state that the next run needs to continue this epoch. Empty if the cache is bypassed, a mutation is running or
  // there are too many records.
  std::optional<DomainState> state() const;

  const CoherenceConfig& config() const { return config_; }
  const DomainClock& clock() const { return clock_; }
  CacheCounters& counters() { return counters_; }
  const CacheCounters& counters() const { return counters_; }
  CacheTiers& tiers() { return tiers_; }
  MutationTable& table() { return table_; }
  RunningFills& running_fills() { return running_fills_; }
  BackendRegistry& backends() { return backends_; }
  EpochState& epochs() { return epochs_; }
  MutationGate& gate() { return gate_; }
  InvalidationWorker& invalidation_worker() { return worker_; }
  FillCoordinator& fills() { return fills_; }
  CacheReader& reader() { return reader_; }
  MutationRecorder& recorder() { return recorder_; }
  CacheWriter& writer() { return writer_; }
  ReadExecutor& read_executor() { return read_executor_; }
  // nullptr unless prefetching or warm-up on start is enabled.
  PrefetchExecutor* prefetch_executor() { return prefetch_executor_.get(); }

  GuardedProvider& provider() { return tiers_.provider(); }
  NearTier* near() const { return tiers_.near(); }
  void new_epoch() { epochs_.renew(); }
  bool in_child() const { return epochs_.in_child(); }

 private:
  // Starts a new epoch whenever the provider's incarnation changes, and reports reconnects to the EpochSource.
  void watch_provider(const DomainStart& start);
  void abandon_in_child() noexcept;

  const CoherenceConfig config_;
  const DomainClock clock_;
  CacheCounters counters_;
  CacheTiers tiers_;
  MutationTable table_;
  NegativeCache negatives_;
  RunningFills running_fills_;
  BackendRegistry backends_;
  EpochState epochs_;
  alignas(64) MutationGate gate_;  // own cache line: mutations write it, and hits read epochs_
  InvalidationWorker worker_;
  FillCoordinator fills_;
  CacheReader reader_;
  MutationRecorder recorder_;
  CacheWriter writer_;
  ReadExecutor read_executor_;
  std::unique_ptr<PrefetchExecutor> prefetch_executor_;
  ForkGuard fork_guard_;
};

}  // namespace ragfs

// MutationRecorder: applies the begin and the end of a mutation to the state that this process's readers consult: the
// mutation table, running flights and the negative cache.
//
// It takes no mutation lock and calls neither backend nor provider. The caller holds the lock (mutation.h), and
// CacheWriter updates the provider afterwards.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <span>

#include "ragfs/cache/coherence/domain_clock.h"
#include "ragfs/cache/coherence/epoch_state.h"
#include "ragfs/cache/coherence/fill_coordinator.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/cache/coherence/mutation_plan.h"

namespace ragfs {

// The time and the sequence number just before a mutation's backend call. CacheWriter uses them to cache written files.
struct MutationStart {
  int64_t time_ns = 0;    // DomainClock::now_ns(); becomes the fill time of the new entry
  uint64_t sequence = 0;  // the current number, not a new one; a higher record reveals a concurrent mutation
};

struct MutationCommit {
  uint64_t sequence = 0;
  FillWatermark watermark;  // the last fills that may still store older data
};

class MutationRecorder {
 public:
  MutationRecorder(const DomainClock& clock, EpochState& epochs, MutationTable& table, NegativeCache& negatives,
                   FillCoordinator& fills, InvalidationWorker& worker)
      : clock_(clock), epochs_(epochs), table_(table), negatives_(negatives), fills_(fills), worker_(worker) {}

  // Marks the objects as running: they are neither served nor filled until commit() or abort().
  MutationStart begin(std::span<const AffectedObject> objects);
  // Takes the next sequence number and invalidates all older entries of the objects. If `may_land_for_ms` is not 0,
  // the backend may still apply the operation, and the objects stay marked as running for that long.
  MutationCommit commit(std::span<const AffectedObject> objects, int64_t may_land_for_ms);
  // Ends a mutation that did not reach the backend.
  void abort(std::span<const AffectedObject> objects);
  // Invalidates a subtree and the listings above it, for a change that is discovered only after the backend call,
  // such as a write that turns out to have passed through a symlink.
  void record_subtree(const CachePath& at);

  // True if the entry, or a subtree that contains it, is marked as running.
  bool is_running(const PathTrail& trail, ObjectKind kind) const;

 private:
  const DomainClock& clock_;
  EpochState& epochs_;
  MutationTable& table_;
  NegativeCache& negatives_;
  FillCoordinator& fills_;
  InvalidationWorker& worker_;
};

}  // namespace ragfs

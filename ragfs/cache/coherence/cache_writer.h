// CacheWriter: updates the provider and the near cache after a mutation has committed (docs/design.md 3.2 and 3.5).
//
// It stores the new values (write-through) and deletes the other affected entries. It then drops the records that are
// no longer needed and hands the others to the InvalidationWorker.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/cache/coherence/coherence_config.h"
#include "ragfs/cache/coherence/mutation_recorder.h"

namespace ragfs {

// The content of a file after a whole-file write.
struct NewValue {
  PathView path;  // relative to the identity's root
  std::string_view data;
  FileMeta meta;
  PutOptions options;
};

class CacheWriter {
 public:
  CacheWriter(FailureMode failure_mode, const DomainClock& clock, const EpochState& epochs, const MutationTable& table,
              CacheTiers& tiers, FillCoordinator& fills, InvalidationWorker& worker, CacheCounters& counters);

  // Called before the backend is changed, so that strict mode rejects a mutation that could not be published.
  // Errors: unavailable, in strict mode while the circuit breaker is open.
  Result<void> check_available();
  // The caller holds the mutation lock. Several `values` are stored atomically if the provider supports that.
  // Errors: cache_not_updated, in strict mode.
  Result<void> publish(const MutationPlan& plan, const MutationStart& start, const MutationCommit& commit,
                       std::span<const NewValue> values, Deadline deadline);
  // For a Mutation that is destroyed after its commit without publish(). Leaves all deletes to the InvalidationWorker.
  void publish_later(const MutationPlan& plan, const MutationCommit& commit);

 private:
  // The state of one publish() call.
  struct Update {
    const MutationPlan& plan;
    const MutationStart& start;
    const MutationCommit& commit;
    Deadline deadline;
    // Whether the fills and near copies up to the watermark had ended before the first put or delete.
    bool fills_ended = false;
    bool near_copies_ended = false;
    std::vector<CacheKey> stored;  // keys whose put was confirmed; they need no delete
    bool failed = false;           // a put or delete was not confirmed
  };

  void erase_near(const MutationPlan& plan);
  void write_through(Update& update, std::span<const NewValue> values);
  // True if a concurrent write through a symlink may have changed one of the files, so that our value may be stale.
  bool was_written_through_alias(const Update& update) const;
  void put(Update& update, std::span<const NewValue> values, uint64_t epoch);
  // The result points into `header`, which receives the envelope's bytes before the payload.
  PutItem encode(const Update& update, const NewValue& value, uint64_t epoch, std::string& header) const;
  // Deletes the affected entries that put() did not replace, and calls retire() for every affected entry.
  void erase_others(Update& update);
  // Drops the object's record if that is already safe. `erased`: the old entry's delete or overwrite was confirmed.
  void retire(const Update& update, const AffectedObject& object, bool erased);
  // Stores the commit's sequence number under a key for each changed subtree. Only external tools read these keys.
  void put_subtree_generations(const Update& update);

  const FailureMode failure_mode_;
  const DomainClock& clock_;
  const EpochState& epochs_;
  const MutationTable& table_;
  CacheTiers& tiers_;
  FillCoordinator& fills_;
  InvalidationWorker& worker_;
  CacheCounters& counters_;
};

}  // namespace ragfs

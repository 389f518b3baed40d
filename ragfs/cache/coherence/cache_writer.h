// CacheWriter: updates the provider and the near cache after a mutation has committed.
//
// It stores the new contents of written files (write-through) and deletes the other entries that the mutation affects.
// The commit has already invalidated these entries, so a delete only frees space and removes the cached copy of deleted
// data. The InvalidationWorker retries failed deletes.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/cache/coherence/confirmations.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/cache/coherence/mutation_plan.h"
#include "ragfs/cache/format/envelope.h"

namespace ragfs {

// Returns the metadata for the header of an entry. The result points into `at` and `meta`, which must outlive it.
EnvelopeInfo describe_entry(const CachePath& at, ObjectKind kind, const FileMeta& meta, const ReadStart& start,
                            const CacheClock& clock);

// What a mutation returns if the cache cannot be updated. Reads stay coherent in both modes.
enum class FailureMode : uint8_t {
  // The mutation succeeds even if the provider cannot be updated.
  bypass,
  // If the provider cannot be updated, the mutation fails with cache_not_updated, although it has changed the backend.
  // While the provider's circuit breaker is open, it fails with unavailable instead, and does not change the backend.
  strict,
};

// The content of a file after a whole-file write.
struct NewValue {
  PathView path;  // relative to the backend's root
  std::string_view data;
  FileMeta meta;
  PutOptions options;
  int64_t began_ns = 0;  // CacheClock::now_ns() before the backend call; the entry's age counts from there
};

class CacheWriter {
 public:
  CacheWriter(FailureMode failure_mode, const CacheClock& clock, CacheTiers& tiers, InvalidationWorker& worker,
              CacheCounters& counters)
      : failure_mode_(failure_mode), clock_(clock), tiers_(tiers), worker_(worker), counters_(counters) {}

  // Call this before changing the backend. With FailureMode::strict, it rejects a mutation whose update of the cache
  // would fail.
  // Errors: unavailable, in strict mode while the circuit breaker is open.
  Result<void> check_available();
  // Call this before closing the provider. Later mutations no longer call the provider, so it cannot make them fail.
  void stop() { stopped_.store(true); }
  // Stores `values` and deletes the other entries that `plan` invalidates. `commit` is the stamp of the mutation's
  // commit; its epoch is 0 if the commit did not reach a log. Several values are stored atomically if the provider
  // supports that. Errors: cache_not_updated, in strict mode.
  Result<void> publish(const MutationPlan& plan, Stamp commit, std::span<const NewValue> values, Deadline deadline);

 private:
  // The state of one publish() call.
  struct Update {
    const MutationPlan& plan;
    Stamp commit;
    Deadline deadline;
    std::vector<CacheKey> outdated;  // the keys of the invalidated entries that must still be deleted
    bool failed = false;             // a put or delete was not confirmed
  };

  // Builds the provider's put for a written file. The entry's encoded header is written to `header`, and the result
  // points into that string.
  PutItem encode(const Update& update, const NewValue& value, std::string& header) const;
  void put(Update& update, std::span<const NewValue> values);
  void erase_outdated(Update& update);

  const FailureMode failure_mode_;
  const CacheClock& clock_;
  CacheTiers& tiers_;
  InvalidationWorker& worker_;
  CacheCounters& counters_;
  std::atomic<bool> stopped_{false};
};

}  // namespace ragfs

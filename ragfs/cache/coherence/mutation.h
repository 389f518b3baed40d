// Mutation: the state machine of one change to a backend (docs/design.md 3.2).
//
//   lock() -> begin() -> the caller's backend call -> commit() -> publish() -> the destructor unlocks
//                     -> abort()
//
// The lock is held until the end, because the write-through puts of a path must reach the provider in the order of
// their backend writes. If an exception skips the last steps, the destructor commits and schedules the deletes.
// Thread-safety: belongs to one thread.
#pragma once

#include <optional>
#include <span>
#include <utility>

#include "ragfs/cache/coherence/cache_writer.h"
#include "ragfs/cache/coherence/mutation_gate.h"
#include "ragfs/cache/coherence/mutation_plan.h"
#include "ragfs/cache/coherence/mutation_recorder.h"

namespace ragfs {

class Mutation {
 public:
  Mutation(MutationRecorder& recorder, CacheWriter& writer, MutationPlan plan)
      : recorder_(recorder), writer_(writer), plan_(std::move(plan)) {}
  Mutation(const Mutation&) = delete;
  Mutation& operator=(const Mutation&) = delete;
  ~Mutation();

  // Has `gate` admit the mutation and takes the plan's locks. `default_timeout_ms` applies if there is no deadline.
  // Errors: timeout, would_block (too many waiters), unavailable (strict mode), those of the gate.
  Result<void> lock(MutationGate& gate, Deadline deadline, int64_t default_timeout_ms);
  // Until begin(), the caller may add affected objects that can only be determined under the lock.
  MutationPlan& plan() { return plan_; }
  // Marks the affected objects as running.
  void begin();
  // Invalidates the affected objects. Required even if the backend call failed, because it may have changed something.
  // `may_land_late`: the call timed out, and the backend may still apply it within its trait late_apply_bound_ms.
  // The objects then stay marked as running for that long, so they are neither served nor filled.
  void commit(bool may_land_late);
  // Stores `values` and deletes the other affected entries. Errors: cache_not_updated, in strict mode.
  Result<void> publish(std::span<const NewValue> values, Deadline deadline);
  // Ends a mutation that did not reach the backend.
  void abort();

 private:
  enum class State : uint8_t { idle, running, committed, done };

  MutationRecorder& recorder_;
  CacheWriter& writer_;
  MutationPlan plan_;
  std::optional<MutationGate::Pass> pass_;  // counts this mutation as running, so that a shutdown can wait for it
  std::optional<PathLockTable::Held> lock_;
  State state_ = State::idle;
  // An earlier call on one of the files timed out and may still overwrite it. publish() then stores no values.
  bool overlaps_late_call_ = false;
  MutationStart start_;
  MutationCommit commit_;
};

}  // namespace ragfs

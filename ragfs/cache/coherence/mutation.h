// Mutation: the state machine of one change to a backend (docs/design.md 3.2).
//
// The caller describes the change in a MutationPlan: the paths to lock, and the "affected objects", which are the cache
// entries and subtrees to invalidate. A write, for example, locks its file and affects that file and its parent's
// listing. The locks are BackendDomain::mutation_locks, which are independent of the users' path locks.
//
//   lock() -> begin() -> the caller's backend call -> commit() -> publish() -> the destructor unlocks
//                     -> abort()
//
// The locks are held until the end, because the write-through puts of a path must reach the provider in the order of
// their backend writes. Before begin(), a Mutation may simply be destroyed. If an exception skips the steps after
// begin(), the destructor commits and leaves the deletion of the affected entries to the InvalidationWorker.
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
  // Until begin(), the caller may add affected objects that can only be determined under the lock. A rename, for
  // example, checks whether its source is a file or a directory.
  MutationPlan& plan() { return plan_; }
  // Marks the affected objects as running: they are neither served nor filled until commit() or abort().
  void begin();
  // Invalidates the affected objects. Required even if the backend call failed, because it may have changed something.
  // `may_land_late`: the call timed out, and the backend may still apply it later. The objects then stay marked as
  // running for the backend's FileSystemTraits::late_apply_bound_ms.
  void commit(bool may_land_late);
  // Stores `values`, the new contents of written files, in the cache and deletes the other affected entries.
  // Errors: cache_not_updated, in strict mode.
  Result<void> publish(std::span<const NewValue> values, Deadline deadline);
  // Undoes begin() without invalidating anything. Allowed only if the backend was not called.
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
  MutationStart start_;    // the time and the sequence number at begin(), for publish()
  MutationCommit commit_;  // the sequence number and the watermark at commit(), for publish()
};

}  // namespace ragfs

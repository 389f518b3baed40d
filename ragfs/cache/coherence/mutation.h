// Mutation: the steps of one change to a backend (docs/internals/consistency.md).
//
// The caller describes the change in a MutationPlan: the paths to lock, and the "affected objects", which are the cache
// entries and subtrees to invalidate. A write, for example, locks its file and affects that file and its parent's
// listing.
//
//   lock() -> begin() -> the caller's backend call -> commit() -> publish() -> the destructor unlocks
//
// The locks (BackendCacheState::mutation_locks) serialize this process's writes of one file, so that each write can
// store its content in the cache. The validity of entries does not depend on these locks, but only on the invalidation
// log. If an exception skips commit(), the destructor commits.
// Thread-safety: belongs to one thread.
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "ragfs/base/check.h"
#include "ragfs/cache/coherence/cache_writer.h"
#include "ragfs/cache/coherence/mutation_gate.h"
#include "ragfs/cache/coherence/mutation_plan.h"
#include "ragfs/coordination/intent_lock.h"

namespace ragfs {

class Mutation {
 public:
  struct Outcome {
    bool succeeded = false;  // true if at least one item succeeded, which the caller will report to its user
    // True if the backend call timed out and the backend may still apply it. The intent for the affected objects then
    // stays open for the backend's FileSystemTraits::late_apply_bound_ms.
    bool may_apply_late = false;
    // Says who waits until an unanswered request can no longer reach the backend: this mutation before it returns
    // (`by_caller`), or the process later, for example before it exits (`deferred`).
    IntentLock::Wait late_request_wait = IntentLock::Wait::by_caller;
  };

  Mutation(MutationGate& gate, CacheWriter& writer, MutationPlan plan)
      : pass_(gate), writer_(writer), plan_(std::move(plan)) {}
  Mutation(const Mutation&) = delete;
  Mutation& operator=(const Mutation&) = delete;
  ~Mutation();

  // Takes this process's internal locks on the paths of the mutation. Errors: timeout, would_block (too many waiters),
  // unavailable (with FailureMode::strict, if the provider is down).
  Result<void> lock(Deadline deadline);
  // Appends the intent to the invalidation log, so that no process serves or stores the entries that the mutation
  // affects until commit(). `stores_values` must be true if the caller may pass the contents of written files to
  // publish().
  // Errors: timeout, unavailable, lock_conflict. After an error, the caller must not call the backend.
  Result<void> begin(bool stores_values, Deadline deadline);
  // Returns the lock that the intent acts as, which the backend receives in Context::locks.intent. It is valid between
  // begin() and commit(), and is nullptr unless the backend is an object store.
  IntentLock* intent_lock() const { return intent_lock_.get(); }
  // Adds the subtree at `directory` and the listings above it to the commit. It is for changes that only the backend
  // call reveals, such as a write through a symlink.
  void discover(PathView directory);
  // Appends the commit to the log, which invalidates the entries that the mutation affects. Required even if the
  // backend call failed, because it may have changed something.
  void commit(Outcome outcome);
  // Call this after commit(). Returns the stamp of the commit if the affected files are certainly still as this
  // mutation left them: no other mutation of these files or of an enclosing subtree can have come after our backend
  // call. Returns nullopt otherwise, or if begin() was called without `stores_values`.
  std::optional<Stamp> undisturbed_commit() const {
    RAGFS_DCHECK(step_ >= Step::committed);
    return committed_ && committed_->may_store ? std::optional(committed_->stamp) : std::nullopt;
  }
  // Stores `values`, the new contents of written files, unless another mutation may have overwritten these files.
  // Deletes the other affected entries.
  // Errors: cache_not_updated, if the commit has failed or if, in strict mode, a provider call has failed.
  Result<void> publish(std::span<const NewValue> values, Deadline deadline);
  // Call this after commit(). A request of this mutation that got no reply may still reach the backend and undo a later
  // mutation. Waits until that is no longer possible, for up to 12 s. Errors: timeout.
  Result<void> wait_for_late_requests(Deadline deadline) const;
  // Makes wait_for_late_requests(), the wait for unanswered backend requests, last at least until `end`.
  void extend_wait(Deadline end) {
    if (end.at_monotonic_ns() > settled_.at_monotonic_ns()) settled_ = end;
  }

 private:
  enum class Step : uint8_t { planned, locked, begun, committed, published };

  Step step_ = Step::planned;  // the last step that this mutation has completed
  const MutationGate::Pass pass_;
  CacheWriter& writer_;
  const MutationPlan plan_;
  std::optional<PathLockTable::Held> lock_;
  std::optional<Coordinator::Intent> intent_;  // between begin() and commit()
  std::unique_ptr<IntentLock> intent_lock_;
  // The earliest time at which the mutation may report success. It is in the future only while a request of this
  // mutation that got no reply could still reach the backend, and undo a later mutation there. After extend_wait(), the
  // request may also be that of another mutation.
  Deadline settled_ = Deadline::at_ns(0);
  std::vector<ObjectId> discovered_;
  Result<Coordinator::Committed> committed_;
};

}  // namespace ragfs

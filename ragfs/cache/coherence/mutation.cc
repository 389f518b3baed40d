#include "ragfs/cache/coherence/mutation.h"

#include <algorithm>

#include "ragfs/base/check.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

LockedObjects locked_objects_of(const MutationPlan& plan) {
  LockedObjects objects;
  for (const PathLockRequest& lock : plan.locks()) {
    objects.subtrees.push_back(plan.backend().object_id(lock.path, ObjectKind::subtree));
    objects.entries.push_back(plan.backend().object_id(lock.path, ObjectKind::file));
    objects.entries.push_back(plan.backend().object_id(lock.path, ObjectKind::listing));
    for (PathView at = lock.path;; at = at.parent()) {
      objects.enclosing.push_back(plan.backend().object_id(at, ObjectKind::subtree));
      if (at.is_root()) break;
    }
  }
  objects.only_lock_files = std::ranges::all_of(
      plan.locks(), [](const PathLockRequest& lock) { return is_lock_file_name(PathView(lock.path).name()); });
  return objects;
}

}  // namespace

Mutation::~Mutation() {
  if (step_ == Step::begun) commit(Outcome());
}

Result<void> Mutation::lock(Deadline deadline) {
  RAGFS_DCHECK(step_ == Step::planned);
  RAGFS_RETURN_IF_ERROR(writer_.check_available());
  RAGFS_ASSIGN_OR_RETURN(PathLockTable::Held held, plan_.backend().mutation_locks.acquire(plan_.locks(), deadline));
  lock_.emplace(std::move(held));
  step_ = Step::locked;
  return {};
}

Result<void> Mutation::begin(bool stores_values, Deadline deadline) {
  RAGFS_DCHECK(step_ == Step::locked);
  RAGFS_PAUSE_POINT("mutation.before_intent");
  RAGFS_ASSIGN_OR_RETURN(
      Coordinator::Intent intent,
      plan_.backend().coordinator->begin(plan_.log_objects(),
                                         stores_values ? plan_.covering_objects() : std::vector<ObjectId>(), deadline));
  intent_.emplace(std::move(intent));
  step_ = Step::begun;
  RAGFS_PAUSE_POINT("mutation.marked");
  if (plan_.traits().guarantees.atomic_mutations) return {};
  intent_lock_ = plan_.backend().coordinator->lock_of(*intent_, locked_objects_of(plan_));
  return intent_lock_->acquire(deadline);
}

void Mutation::discover(PathView directory) {
  RAGFS_DCHECK(step_ == Step::begun);
  MutationPlan found(plan_.backend(), plan_.traits());
  found.affect_subtree(directory);
  found.affect_ancestors(directory);
  for (const ObjectId id : found.log_objects()) {
    if (std::ranges::find(discovered_, id) == discovered_.end()) discovered_.push_back(id);
  }
}

void Mutation::commit(Outcome outcome) {
  RAGFS_DCHECK(step_ == Step::begun);
  RAGFS_PAUSE_POINT("mutation.before_commit");
  if (intent_lock_ != nullptr) settled_ = intent_lock_->guard_late_requests(outcome.late_request_wait);
  intent_lock_.reset();
  const int64_t may_land_for_ms = outcome.may_apply_late ? plan_.traits().guarantees.late_apply_bound_ms : 0;
  const int64_t timeout_ms = outcome.succeeded ? kCommitTimeoutMs : kFailedCommitTimeoutMs;
  committed_ = plan_.backend().coordinator->commit(*std::move(intent_), discovered_, may_land_for_ms, timeout_ms);
  intent_.reset();
  step_ = Step::committed;
  RAGFS_PAUSE_POINT("mutation.committed");
}

Result<void> Mutation::publish(std::span<const NewValue> values, Deadline deadline) {
  RAGFS_DCHECK(step_ == Step::committed);
  step_ = Step::published;
  RAGFS_PAUSE_POINT("mutation.before_publish");
  const Stamp stamp = committed_ ? committed_->stamp : Stamp();
  // Epoch 0 means that there is no log. The written contents may then be cached even if another write has replaced
  // them, because every hit is revalidated.
  const bool may_store = committed_ && (committed_->may_store || stamp.epoch == 0);
  if (!may_store) values = {};
  const Result<void> published = writer_.publish(plan_, stamp, values, deadline);
  RAGFS_RETURN_IF_ERROR(committed_);
  return published;
}

Result<void> Mutation::wait_for_late_requests(Deadline deadline) const {
  RAGFS_DCHECK(step_ >= Step::committed);
  if (settled_.expired()) return {};
  while (!settled_.expired()) {
    if (deadline.expired() || is_interrupted()) {
      return std::unexpected(Error{.code = ErrorCode::timeout,
                                   .message = "the change was made, but an earlier attempt may still "
                                              "arrive and repeat it; wait 12 s before you change this path again",
                                   .client_safe = true,
                                   .flags = {.may_apply_late = true},
                                   .effect = Effect::unknown});
    }
    sleep_interruptibly(Deadline::earlier(settled_, deadline));
  }
  return {};
}

}  // namespace ragfs

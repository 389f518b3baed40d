#include "ragfs/cache/coherence/mutation.h"

#include <algorithm>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {

Mutation::~Mutation() {
  if (state_ == State::running) commit(false);
  if (state_ == State::committed) writer_.publish_later(plan_, commit_);
}

Result<void> Mutation::lock(MutationGate& gate, Deadline deadline, int64_t default_timeout_ms) {
  Result<MutationGate::Pass> pass = gate.enter(plan_.backend());
  if (!pass) return std::unexpected(std::move(pass.error()));
  if (Result<void> available = writer_.check_available(); !available) return available;
  const Deadline until = deadline.is_never() ? Deadline::in_ms(default_timeout_ms) : deadline;
  Result<PathLockTable::Held> held = plan_.backend().mutation_locks.acquire(plan_.locks(), until);
  if (!held) return std::unexpected(std::move(held.error()));
  pass_.emplace(*std::move(pass));
  lock_.emplace(*std::move(held));
  return {};
}

void Mutation::begin() {
  // We hold the lock, so a file that is already marked as running belongs to an earlier call that timed out. That call
  // may overwrite our data, and its record may be dropped before our put arrives. Nothing would then invalidate our
  // value, so publish() must not store it. If `late_apply_bound_ms` is 0, no call takes effect after it has returned.
  const auto is_running_file = [&](const AffectedObject& object) {
    return object.kind == ObjectKind::file && recorder_.is_running(object.record.trail, object.kind);
  };
  overlaps_late_call_ =
      plan_.traits().late_apply_bound_ms != 0 && std::ranges::any_of(plan_.objects(), is_running_file);
  start_ = recorder_.begin(plan_.objects());
  state_ = State::running;
  RAGFS_PAUSE_POINT("mutation.marked");
}

void Mutation::commit(bool may_land_late) {
  RAGFS_PAUSE_POINT("mutation.before_commit");
  const int64_t bound_ms = plan_.traits().late_apply_bound_ms;
  const bool stays_running = may_land_late && bound_ms > 0 && rule_enabled(Rule::kUnknownBackendKeepsRunning);
  if (stays_running) {
    // The call may take effect after we unlock, and recreate ancestors that were removed meanwhile. Mark them too.
    const size_t marked = plan_.objects().size();
    plan_.affect_creatable_ancestors();
    recorder_.begin(plan_.objects().subspan(marked));
  }
  commit_ = recorder_.commit(plan_.objects(), stays_running ? bound_ms : 0);
  state_ = State::committed;
  RAGFS_PAUSE_POINT("mutation.committed");
}

Result<void> Mutation::publish(std::span<const NewValue> values, Deadline deadline) {
  RAGFS_PAUSE_POINT("mutation.before_publish");
  if (overlaps_late_call_ && rule_enabled(Rule::kNoPutDuringLateCall)) values = {};
  Result<void> published = writer_.publish(plan_, start_, commit_, values, deadline);
  state_ = State::done;
  return published;
}

void Mutation::abort() {
  recorder_.abort(plan_.objects());
  state_ = State::done;
}

}  // namespace ragfs

#include "ragfs/cache/outside_changes.h"

#include <string>

namespace ragfs {

bool OutsideChanges::on_event(PathView path, bool is_directory, bool renamed_into_place) {
  constexpr int64_t kPollTimeoutMs = 100;
  const CachePath at = mount_.cache_path(path);
  if (at.make_current(Deadline::in_ms(kPollTimeoutMs))) {
    // Only the intent of a subtree makes readers bypass the entries below a directory.
    const Stamp now = at.view().now();
    const Freshness freshness = is_directory ? at.check_subtrees(now) : at.check_entry(ObjectKind::file, now);
    if (freshness == Freshness::open_intent) return false;
  }
  // Only a rename replaces the inode. A change in place can keep the version, if it falls in the same clock tick.
  if (renamed_into_place && !is_directory && is_own_write(path)) return true;
  mount_.identity()->own_writes.forget(at.backend->object_id(at.path, ObjectKind::file));
  mark(path, /*with_subtree=*/is_directory);
  return true;
}

void OutsideChanges::suspect(PathView path) { mark(path, /*with_subtree=*/true); }

bool OutsideChanges::is_own_write(PathView path) const {
  BackendDomain& identity = *mount_.identity();
  const FlaggedResult<std::string> version = mount_.backend().version(Context(), path);
  return version && identity.own_writes.contains(identity.object_id(path, ObjectKind::file), *version);
}

void OutsideChanges::mark(PathView path, bool with_subtree) const {
  MutationPlan plan(*mount_.identity(), mount_.backend().traits());
  if (with_subtree) {
    plan.affect_subtree(path);
  } else {
    plan.affect_path(path);
  }
  mount_.identity()->coordinator->suspect(plan.log_objects());
}

}  // namespace ragfs

#include "ragfs/cache/outside_changes.h"

#include <string>

namespace ragfs {

bool OutsideChanges::on_event(PathView path, bool is_directory, bool renamed_into_place) {
  constexpr int64_t kPollTimeoutMs = 100;
  const MountPath target(mount_, path);
  const CachePath& at = target.at;
  // A nested mount keeps using its directory wherever that has moved, so its keys are now wrong.
  if (is_directory && !path.is_root()) mount_.identity()->nested.mark_subtree_moved(at.path);
  if (at.make_current(Deadline::in_ms(kPollTimeoutMs))) {
    // Only the intent of a subtree makes readers bypass the entries below a directory.
    const Stamp now = at.view().now();
    const Freshness freshness = is_directory ? at.check_subtrees(now) : at.check_entry(ObjectKind::file, now);
    if (freshness == Freshness::open_intent) return false;
  }
  // Only a rename replaces the inode. A change in place can keep the version, if it falls in the same clock tick.
  if (renamed_into_place && !is_directory && is_own_write(target)) return true;
  mount_.identity()->own_writes.forget(at.backend->object_id(at.path, ObjectKind::file));
  mark(target, /*with_subtree=*/is_directory);
  return true;
}

void OutsideChanges::suspect(PathView path) { mark(MountPath(mount_, path), /*with_subtree=*/true); }

bool OutsideChanges::is_own_write(const MountPath& target) const {
  BackendDomain& identity = *mount_.identity();
  const FlaggedResult<std::string> version = mount_.backend().version(Context(), target.path);
  return version && identity.own_writes.contains(identity.object_id(target.at.path, ObjectKind::file), *version);
}

void OutsideChanges::mark(const MountPath& target, bool with_subtree) const {
  MutationPlan plan(*mount_.identity(), mount_.backend().traits());
  if (mount_.root_moved()) {
    plan.affect_subtree(PathView());  // the real location of `target` is unknown
  } else if (with_subtree) {
    plan.affect_subtree(target.at.path);
  } else {
    plan.affect_path(target.at.path);
  }
  mount_.identity()->coordinator->suspect(plan.log_objects());
}

}  // namespace ragfs

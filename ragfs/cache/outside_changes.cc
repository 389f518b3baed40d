#include "ragfs/cache/outside_changes.h"

#include <string>

#include "ragfs/fs/reserved_paths.h"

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

bool OutsideChanges::is_unexplained(const CachePath& target, const CacheHit& entry, Stamp start) const {
  if (!mount_.ages().is_meant_exclusive() || entry.validity == Validity::unconfirmed) return false;
  // A read lease may hide a mutation that has changed the backend, but has not returned yet.
  if (!mount_.identity()->coordinator->learn_all_intents(Deadline::in_ms(kLeaseMs))) return false;
  // Either the entry or the reply may be the older one.
  const EnvelopeInfo& info = entry.envelope.info;
  for (const Stamp stamp : {stamp_of(info), start}) {
    if (target.check_entry(info.kind, stamp) != Freshness::valid) return false;
  }
  return !mount_.ages().may_have_late_write(target.path, info.filled_at_ns);
}

bool OutsideChanges::is_own_file(PathView path) const {
  // This is the default place of OpenViking's snapshots. The Python module excludes any other from the cache.
  if (path.name() == ".ovgit" || path.text().contains("/.ovgit/")) return true;
  return is_reserved_path(path) || !mount_.serves(path);
}

void OutsideChanges::announce(std::span<const Path> changed) {
  constexpr int64_t kTimeoutMs = 2 * kLeaseMs;  // a node's first write may wait for one lease
  mount_.ages().suspend();
  MutationPlan plan(*mount_.identity(), mount_.backend().traits());
  for (const Path& path : changed) plan.affect_subtree(path);
  // If this fails, each node finds the change by its own checks.
  Coordinator& log = *mount_.identity()->coordinator;
  auto intent = log.begin(plan.log_objects(), /*covering=*/{}, Deadline::in_ms(kTimeoutMs));
  if (intent) (void)log.commit(*std::move(intent), /*discovered=*/{}, /*may_land_for_ms=*/0, kTimeoutMs);
  if (warn_) warn_(changed.front());
  mount_.counters().add(CacheCounter::outside_change);
}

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

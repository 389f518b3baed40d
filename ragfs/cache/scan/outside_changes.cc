#include "ragfs/cache/scan/outside_changes.h"

#include <string>

#include "ragfs/cache/read/listing_recheck.h"
#include "ragfs/fs/reserved_paths.h"

namespace ragfs {
namespace {

// Returns the IDs of the file `target` and of the subtrees at and above it. If a mutation changes the file, its log
// items contain at least one of these IDs.
std::vector<ObjectId> covering_objects(const CachePath& target) {
  std::vector<ObjectId> objects = {target.backend->object_id(target.path, ObjectKind::file)};
  for (PathView above = target.path;; above = above.parent()) {
    objects.push_back(target.backend->object_id(above, ObjectKind::subtree));
    if (above.is_root()) return objects;
  }
}

}  // namespace

bool OutsideChanges::on_event(PathView path, bool is_directory, bool renamed_into_place) {
  constexpr int64_t kPollTimeoutMs = 100;
  const CachePath at = mount_.cache_path(path);
  if (at.make_current(Deadline::in_ms(kPollTimeoutMs))) {
    // The event may come from a RAGFS mutation that is still running, so postpone it while that mutation's intent is
    // open. That is safe only if the intent makes readers bypass all entries that the event concerns. For a directory,
    // it must therefore be an intent for a whole subtree.
    const Stamp now = at.view().now();
    const Validity validity = is_directory ? at.check_subtrees(now) : at.check_entry(ObjectKind::file, now);
    if (validity == Validity::open_intent) return false;
  }
  // Ignore the event if the file was renamed into place and has the version that this process wrote. The version is
  // trusted only after a rename, which replaces the inode. A change in place can leave the version unchanged, if it
  // happens within the same clock tick as our write.
  if (renamed_into_place && !is_directory && is_own_write(path)) return true;
  mount_.identity()->own_writes.forget(at.backend->object_id(at.path, ObjectKind::file));
  mark(path, /*with_subtree=*/is_directory);
  return true;
}

void OutsideChanges::require_revalidation(PathView path) { mark(path, /*with_subtree=*/true); }

std::vector<Path> OutsideChanges::unexplained(const CachePath& target, const CacheHit& entry, Stamp start,
                                              std::vector<Path> changed, Deadline deadline) const {
  if (!mount_.ages().is_exclusive() || entry.validity == Validity::unconfirmed) return {};
  std::erase_if(changed, [&](const Path& path) { return is_own_file(path); });
  if (changed.empty()) return {};
  // Read the log now, even if a lease allows this process to rely on its view. Otherwise the view could lack a mutation
  // that has already changed the backend, but has not returned to its caller yet.
  deadline = Deadline::earlier(deadline, Deadline::in_ms(kLeaseMs));
  const EnvelopeInfo& info = entry.envelope.info;
  if (!mount_.identity()->coordinator->learn_all_intents(deadline)) {
    if (info.kind == ObjectKind::file) defer(target, entry);
    return {};
  }
  // A mutation may explain why the cached entry and the backend's reply differ. Look for one after the entry's stamp
  // and after the reply's stamp (`start`), because either may be the older one.
  for (const Stamp stamp : {stamp_of(info), start}) {
    if (target.check_entry(info.kind, stamp) == Validity::valid) continue;
    // A mutation has affected the entry. If the entry is a listing and the mutation was inside a subdirectory, the
    // mutation explains only a difference in that subdirectory. Differences in other children may still be outside
    // changes.
    if (info.kind != ObjectKind::listing || !may_pass_recheck(target, stamp)) return {};
    erase_mutated(changed, stamp);
  }
  if (mount_.ages().may_have_late_write(target.path, info.filled_at_ns)) return {};
  return changed;
}

void OutsideChanges::erase_mutated(std::vector<Path>& paths, Stamp since) const {
  std::erase_if(paths, [&](const Path& path) { return mount_.cache_path(path).check_path(since) != Validity::valid; });
}

bool OutsideChanges::is_own_file(PathView path) const {
  // OpenViking's snapshots are written without the log, by default in `.ovgit`. If they are stored elsewhere, that path
  // must be in `bypass_prefixes`, so that serves() below returns false for it. A process that reads OpenViking's
  // `ov.conf` adds that prefix automatically.
  if (path.name() == ".ovgit" || path.text().contains("/.ovgit/")) return true;
  return is_reserved_path(path) || !mount_.serves(path, ObjectKind::file);
}

void OutsideChanges::announce(const CacheHit& entry, std::span<const Path> changed, Deadline deadline) {
  MutationPlan plan(*mount_.identity(), mount_.backend().traits());
  for (const Path& path : changed) plan.affect_subtree(path);
  Coordinator& log = *mount_.identity()->coordinator;
  log.report_outside_change(plan.log_objects(), deadline);
  if (log.may_have_missed_write(mount_.ages().clock().age_ns(entry.envelope.info.filled_at_ns))) return;
  if (warn_) warn_(changed.front());
  mount_.counters().add(CacheCounter::outside_change);
}

void OutsideChanges::defer(const CachePath& target, const CacheHit& entry) const {
  const EnvelopeInfo& info = entry.envelope.info;
  if (!mount_.ages().is_exclusive() || is_own_file(target.path)) return;
  if (mount_.ages().may_have_late_write(target.path, info.filled_at_ns)) return;
  mount_.identity()->coordinator->defer_outside_change(covering_objects(target), stamp_of(info));
}

bool OutsideChanges::is_own_write(PathView path) const {
  BackendCacheState& identity = *mount_.identity();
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
  mount_.identity()->coordinator->require_revalidation(plan.log_objects());
}

}  // namespace ragfs

#include "ragfs/cache/coherence/backend_cache_state.h"

#include <algorithm>

#include "ragfs/coordination/polling_scope.h"

namespace ragfs {

CachePath::Renewal CachePath::renew_leases(Deadline deadline) const {
  if (is_shared()) return {};
  const bool waits = backend->coordinator->needs_epoch_lease();
  return {.is_current = backend->coordinator->make_current(deadline), .waited = waits};
}

void CachePath::skip_lease_wait() const {
  if (renewal_ || !backend->coordinator->needs_epoch_lease()) return;
  if (!PollingScope::is_active()) backend->coordinator->keep_epoch_lease();
  renewal_.emplace(Renewal{.is_current = false, .waited = false});
}

Validity CachePath::check_own(ObjectKind kind, Stamp stamp) const {
  const ObjectId entry = backend->object_id(path, kind);
  return view().check(entry, stamp, entry);
}

Validity CachePath::check_subtrees(Stamp stamp, ObjectId entry) const {
  if (!view().subtrees_changed_since(stamp) || !rule_enabled(Rule::kSubtreeCheck)) return Validity::valid;
  Validity worst = Validity::valid;
  for (PathView at = path;; at = at.parent()) {
    worst = std::max(worst, view().check(backend->object_id(at, ObjectKind::subtree), stamp, entry));
    if (at.is_root()) return worst;
  }
}

Validity CachePath::check_entry(ObjectKind kind, Stamp stamp) const {
  const ObjectId entry = backend->object_id(path, kind);
  const Validity above = check_subtrees(stamp, entry);  // LogView::check() requires this order.
  return std::max(above, view().check(entry, stamp, entry));
}

Validity CachePath::check_path(Stamp stamp) const {
  const Validity as_file = check_entry(ObjectKind::file, stamp);
  return rule_enabled(Rule::kBothRecords) ? std::max(as_file, check_own(ObjectKind::listing, stamp)) : as_file;
}

bool CachePath::is_valid_without_locks(Stamp stamp) const {
  const auto is_valid = [&](PathView at, ObjectKind kind) {
    return view().check_ignoring_locks(backend->object_id(at, kind), stamp) == Validity::valid;
  };
  if (!is_valid(path, ObjectKind::file) || !is_valid(path, ObjectKind::listing)) return false;
  if (!view().subtrees_changed_since(stamp)) return true;
  for (PathView at = path; is_valid(at, ObjectKind::subtree); at = at.parent()) {
    if (at.is_root()) return true;
  }
  return false;
}

}  // namespace ragfs

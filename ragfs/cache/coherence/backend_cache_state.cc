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

Validity CachePath::check_subtrees(Stamp stamp) const {
  if (!view().subtrees_changed_since(stamp) || !rule_enabled(Rule::kSubtreeCheck)) return Validity::valid;
  Validity worst = Validity::valid;
  for (PathView at = path;; at = at.parent()) {
    worst = std::max(worst, view().check(backend->object_id(at, ObjectKind::subtree), stamp));
    if (at.is_root()) return worst;
  }
}

Validity CachePath::check_entry(ObjectKind kind, Stamp stamp) const {
  return std::max(check_subtrees(stamp), check_own(kind, stamp));
}

Validity CachePath::check_path(Stamp stamp) const {
  const Validity as_file = check_entry(ObjectKind::file, stamp);
  return rule_enabled(Rule::kBothRecords) ? std::max(as_file, check_own(ObjectKind::listing, stamp)) : as_file;
}

}  // namespace ragfs

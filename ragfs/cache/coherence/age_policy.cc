#include "ragfs/cache/coherence/age_policy.h"

namespace ragfs {
namespace {

// OpenViking keeps its API keys and tasks in directories named `_system`. An entry there that is older than
// `revalidate_ms` is always revalidated before it is served, so that a revoked key does not work again after a period
// without reads.
bool is_in_system_directory(PathView path) { return path.name() == "_system" || path.text().contains("/_system/"); }

}  // namespace

bool AgePolicy::is_exclusive() const {
  return is_configured_exclusive_ && !tree_.coordinator->has_unannounced_writes() &&
         !tree_.coordinator->is_in_upgrade_period();
}

// Not inlined, because most hits do not call it: classify() needs it only for entries older than `revalidate_ms`.
[[gnu::noinline]] bool AgePolicy::relies_on_log(PathView path, int64_t time_ns) const {
  return may_be_unchecked(time_ns) && !is_in_system_directory(path) &&
         !may_have_late_write(path, time_ns, LateEffect::direct);
}

bool AgePolicy::may_have_late_write(PathView path, int64_t time_ns, LateEffect effect) const {
  const int64_t age_ns = clock_.age_ns(time_ns);
  const auto is_affected = [&](PathView at, ObjectKind kind) {
    return tree_.coordinator->unknown_outcomes().may_have_changed(tree_.object_id(at, kind), age_ns, effect);
  };
  if (is_affected(path, ObjectKind::file) || is_affected(path, ObjectKind::listing)) return true;
  for (PathView above = path;; above = above.parent()) {
    if (is_affected(above, ObjectKind::subtree)) return true;
    if (above.is_root()) return false;
  }
}

}  // namespace ragfs

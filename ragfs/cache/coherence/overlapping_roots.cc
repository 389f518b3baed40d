#include "ragfs/cache/coherence/overlapping_roots.h"

#include <algorithm>

#include "ragfs/cache/coherence/backend_domain.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {
namespace {

// `enclosing` holds the identity hashes of all parent directories (or shorter S3 prefixes) of the identity's root.
bool is_inside(const BackendDomain& inner, const BackendDomain& outer) {
  return std::ranges::find(inner.use.enclosing, outer.storage_hash()) != inner.use.enclosing.end();
}

bool overlap(const BackendDomain& a, const BackendDomain& b) {
  const bool same_storage = a.identity_hash != b.identity_hash && a.storage_hash() == b.storage_hash();
  return (same_storage || is_inside(a, b) || is_inside(b, a)) && rule_enabled(Rule::kOverlappingRoots);
}

}  // namespace

void OverlappingRoots::mounted(const std::shared_ptr<BackendDomain>& backend) {
  const MutexLock lock(mutex_);
  std::erase_if(roots_, [](const Root& root) { return root.backend.expired(); });
  auto own = std::ranges::find_if(roots_, [&](const Root& root) { return root.backend.lock() == backend; });
  if (own == roots_.end()) own = roots_.insert(roots_.end(), {backend});
  if (own->mounts++ > 0) return;
  for (Root& root : roots_) {
    const std::shared_ptr<BackendDomain> other = root.backend.lock();
    if (!other || !overlap(*backend, *other)) continue;
    root.may_be_stale = true;
    other->saw_all_mutations.store(false);  // the next run must not reuse its entries
    if (root.mounts == 0) continue;         // an unmounted identity cannot change our files
    own->may_be_stale = true;
    backend->saw_all_mutations.store(false);
    other->overlaps.fetch_add(1);  // an identity gets no hits while this count is above 0
    backend->overlaps.fetch_add(1);
  }
  // The flag is never cleared, because an overlapping identity may change files while this one is unmounted.
  if (own->may_be_stale) invalidate_(*backend);
}

void OverlappingRoots::unmounted(BackendDomain& backend) {
  const MutexLock lock(mutex_);
  const auto own =
      std::ranges::find_if(roots_, [&](const Root& root) { return root.backend.lock().get() == &backend; });
  if (own == roots_.end() || --own->mounts > 0) return;
  for (Root& root : roots_) {
    const std::shared_ptr<BackendDomain> other = root.backend.lock();
    if (!other || root.mounts == 0 || !overlap(backend, *other)) continue;
    invalidate_(*other);  // before its hits resume
    other->overlaps.fetch_sub(1);
    backend.overlaps.fetch_sub(1);
  }
}

}  // namespace ragfs

#include "ragfs/cache/cache_core.h"

#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

Result<void> commit_root(BackendCacheState& backend, Deadline deadline) {
  const ObjectId root = backend.object_id(PathView(), ObjectKind::subtree);
  RAGFS_ASSIGN_OR_RETURN(Coordinator::Intent intent, backend.coordinator->begin({root}, {}, deadline));
  RAGFS_RETURN_IF_ERROR(backend.coordinator->commit(std::move(intent), {}, 0));
  return {};
}

}  // namespace

CacheCore::CacheCore(CacheCoreConfig config, std::shared_ptr<CacheProvider> provider, const Clock& clock,
                     std::shared_ptr<CacheProvider> near)
    : config_(std::move(config)),
      clock_(clock, config_.default_ttl_ms),
      tiers_(config_.name_space, std::move(provider), config_.guard, std::move(near)),
      negatives_(clock, config_.max_negative_entries),
      backends_(clock),
      reader_(clock_, tiers_, negatives_, counters_),
      fills_(config_, clock_, tiers_, negatives_, counters_),
      worker_(config_.invalidation, clock_, tiers_, backends_, counters_),
      writer_(config_.failure_mode, clock_, tiers_, worker_, counters_),
      read_executor_(config_.batch_width),
      fork_guard_([this] {
        // Abandon the parent's state only once. This fork handler runs again in a grandchild if the child calls fork()
        // too.
        if (!in_child_.exchange(true)) backends_.abandon_in_child();
      }) {
  if (config_.prefetch.enabled || config_.warm_on_start) {
    prefetch_executor_ = std::make_unique<PrefetchExecutor>(config_.prefetch, clock);
  }
}

Result<void> CacheCore::flush(Deadline deadline) {
  counters_.add(CacheCounter::new_epoch);
  Result<void> result;
  for (const std::shared_ptr<BackendCacheState>& backend : backends_.attached()) {
    if (Result<void> committed = commit_root(*backend, config_.mutation_deadline(deadline)); !committed) {
      result = std::move(committed);
    }
  }
  tiers_.clear_near();  // The commits have invalidated these entries already, so this only frees memory.
  return result;
}

}  // namespace ragfs

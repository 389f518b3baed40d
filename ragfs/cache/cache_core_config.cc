#include "ragfs/cache/cache_core_config.h"

#include "ragfs/base/range_check.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {

Result<void> CacheCoreConfig::validate() const {
  constexpr int64_t kDayMs = 86'400'000;
  if (name_space.empty()) return fail(ErrorCode::config, "namespace: must not be empty");
  RAGFS_RETURN_IF_ERROR(require_in_range("default_ttl_ms", default_ttl_ms, 0, 3650 * kDayMs));
  RAGFS_RETURN_IF_ERROR(require_in_range("mutation_lock_timeout_ms", mutation_lock_timeout_ms, 1, kDayMs));
  RAGFS_RETURN_IF_ERROR(require_in_range("retry_first_ms", invalidation.retry_first_ms, 1, kDayMs));
  RAGFS_RETURN_IF_ERROR(
      require_in_range("retry_max_ms", invalidation.retry_max_ms, invalidation.retry_first_ms, kDayMs));
  RAGFS_RETURN_IF_ERROR(require_in_range("sweep_interval_ms", invalidation.sweep_interval_ms, 0, kDayMs));
  RAGFS_RETURN_IF_ERROR(require_in_range("max_direct_reads", max_direct_reads, 1, 1 << 20));
  RAGFS_RETURN_IF_ERROR(require_in_range("batch_width", batch_width, 1, 256));
  RAGFS_RETURN_IF_ERROR(require_in_range("inflight.leader_timeout_ms", inflight.leader_timeout_ms, 1, kDayMs));
  RAGFS_RETURN_IF_ERROR(require_in_range("inflight.follower_timeout_ms", inflight.follower_timeout_ms, 1, kDayMs));
  RAGFS_RETURN_IF_ERROR(prefetch.validate());
  return guard.validate();
}

}  // namespace ragfs

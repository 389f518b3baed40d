// Invalidates the entries that upstream RAGFS has left in OpenViking's cache provider.
//
// Our module uses different cache keys, so its writes do not invalidate those entries. If the user later switched back
// to upstream RAGFS, it would serve them although the files have changed. The client therefore deletes, at startup, the
// one key that upstream validates all its entries against.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs::openviking {

// `cache.provider` must be `redis` or `dynamic`. `cache.name_space` must be OpenViking's `service_name` setting, which
// is the prefix of upstream's keys. Errors: those of the provider.
Result<void> invalidate_upstream_entries(const CacheConfig& cache);

}  // namespace ragfs::openviking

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

// `cache` has the provider `redis` or `dynamic`, and the service name as its namespace. Errors: those of the provider.
Result<void> invalidate_upstream_entries(const CacheConfig& cache);

}  // namespace ragfs::openviking

// Invalidates the entries that upstream's module has left in OpenViking's cache provider.
//
// This module stores its entries under other keys, so its writes do not invalidate upstream's. After an uninstall,
// upstream's module would serve them although the files have changed.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs::openviking {

// `cache` has the provider `redis` or `dynamic`, and the service name as its namespace. Errors: those of the provider.
Result<void> invalidate_upstream_entries(const CacheConfig& cache);

}  // namespace ragfs::openviking

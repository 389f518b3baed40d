// Checks that no localfs mount contains files of RAGFS that its clients must not read or change.
//
// Paths are compared after following symlinks. Hard links and bind mounts are not detected.
// Thread-safety: no shared state.
#pragma once

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

// A cache directory holds the files of every mount and tenant. Errors: config, if `mount` contains one.
Result<void> check_cache_not_served(const CacheConfig& cache, const MountConfig& mount);

// Errors: config, for the first file with tokens, a password or a key that is inside one of the configured mounts.
Result<void> check_secrets_not_served(const Config& config);

}  // namespace ragfs

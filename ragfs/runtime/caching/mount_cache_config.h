// Derives the settings of one mount's CachedFileSystem from the user's configuration and the traits of its backend.
//
// Thread-safety: pure functions.
#pragma once

#include <memory>

#include "ragfs/base/log.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/config.h"
#include "ragfs/provider.h"
#include "ragfs/runtime/caching/opened_mount.h"

namespace ragfs {

// The result keeps the backend of `mount` and `log` alive, and its callbacks write their warnings to `log`.
MountCacheConfig make_mount_cache_config(const OpenedMount& mount, const Config& settings,
                                         const ProviderCapabilities& provider, const std::shared_ptr<Log>& log);

}  // namespace ragfs

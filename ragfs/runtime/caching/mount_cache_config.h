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

// The kernel caches the pages of a FUSE mount in front of our entries, so the two ages add up. In a local directory,
// the pages get this part of revalidate_ms, and the entries get the rest.
constexpr int64_t local_page_lifetime_ms(int64_t revalidate_ms) { return revalidate_ms / 10; }

// The result keeps the backend of `mount` and `log` alive, and its callbacks write their warnings to `log`.
MountCacheConfig make_mount_cache_config(const OpenedMount& mount, const Config& settings,
                                         const ProviderCapabilities& provider, const std::shared_ptr<Log>& log);

}  // namespace ragfs

// Creates the mirrors of a mount from its configuration.
//
// Thread-safety: no shared state.
#pragma once

#include <memory>
#include <vector>

#include "ragfs/mirror/mirror.h"
#include "ragfs/runtime/caching/cache_layer.h"

namespace ragfs {

// Returns one mirror for each backup, not yet started. `keys` is nullptr unless the mount is encrypted.
// Errors: those of Mirror::check_storage(). A backup that is down is no error.
Result<std::vector<std::shared_ptr<Mirror>>> open_mirrors(const OpenedMount& mount,
                                                          const std::shared_ptr<const KeyRing>& keys,
                                                          const std::shared_ptr<Log>& log);

// Adds the layer that passes the mutations of `files` to `mirrors`, if there are any.
std::shared_ptr<FileSystem> with_mirrors(std::shared_ptr<FileSystem> files,
                                         const std::vector<std::shared_ptr<Mirror>>& mirrors);

}  // namespace ragfs

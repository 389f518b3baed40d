// Creates the mirrors of a mount from its configuration.
//
// Thread-safety: no shared state.
#pragma once

#include <memory>
#include <vector>

#include "ragfs/mirror/mirror.h"
#include "ragfs/runtime/caching/opened_mount.h"

namespace ragfs {

// Returns one mirror for each backup, not yet started. `keys` is nullptr unless the mount is encrypted.
// Errors: those of Mirror::check_storage(). A backup that is down is no error.
Result<std::vector<std::shared_ptr<Mirror>>> open_mirrors(const OpenedMount& mount, bool is_long_running,
                                                          const std::shared_ptr<const KeyRing>& keys,
                                                          const std::shared_ptr<Log>& log);

// Returns the storage of the mount at `mount`, without its cache. Errors: those of with_encryption().
Result<StoredTree> open_stored_tree(const std::shared_ptr<Backend>& backend, const std::shared_ptr<const KeyRing>& keys,
                                    PathView mount);

}  // namespace ragfs

// MirroredFileSystem: tells the mirrors of a mount about its mutations.
//
// After each mutation has ended, it queues the changed paths in every mirror. It also adds a removal or rename to each
// mirror's RemovalLog before that mutation begins.
// Thread safety: that of the inner file system.
#pragma once

#include <memory>
#include <vector>

#include "ragfs/file_system.h"
#include "ragfs/mirror/mirror.h"

namespace ragfs {

// Returns `files` wrapped in a MirroredFileSystem, or `files` itself if `mirrors` is empty.
std::shared_ptr<FileSystem> with_mirrors(std::shared_ptr<FileSystem> files,
                                         std::vector<std::shared_ptr<Mirror>> mirrors);

}  // namespace ragfs

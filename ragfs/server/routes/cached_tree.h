// try_small_tree(): the walk of the routes that answer from memory on the event loop.
//
// Thread-safety: may be called from any thread.
#pragma once

#include <optional>
#include <vector>

#include "ragfs/file_system.h"
#include "ragfs/server/services.h"

namespace ragfs::server {

// Of all listings for one reply. More would delay the other connections of the event loop.
inline constexpr size_t kMaxFastPathEntries = 256;

// Returns the result of FileSystem::tree() if it is small, within one mount, and cached in memory. Never blocks.
std::optional<std::vector<TreeEntry>> try_small_tree(Services& services, const Context& ctx, PathView path,
                                                     TreeOptions options);

}  // namespace ragfs::server

// Detects mounts whose storage overlaps. They would have different cache keys and path locks for the same file.
//
// Thread-safety: no shared state.
#pragma once

#include <string>
#include <string_view>

#include "ragfs/config.h"

namespace ragfs {

// The directory of a mount, with symlinks resolved, or its S3 endpoint, bucket and prefix. "" for other backends.
std::string storage_location(const MountConfig& mount);

// True if one storage_location() is strictly inside the other. Equal ones share their cache keys and do not count.
bool locations_overlap(std::string_view a, std::string_view b);

}  // namespace ragfs

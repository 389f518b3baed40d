// Finds OpenViking's snapshots in a mount. They are written without the log, so the cache must bypass them.
//
// Thread safety: a pure function.
#pragma once

#include <optional>
#include <string>

#include "ragfs/config.h"
#include "ragfs/path.h"

namespace ragfs {

// The directory of `mount` that holds the snapshots at `prefix` in `bucket`, if there is one.
inline std::optional<std::string> snapshot_directory(const MountConfig& mount, const std::string& bucket,
                                                     const std::string& prefix) {
  if (mount.type != "s3fs" || bucket != mount.s3.bucket) return std::nullopt;
  const Result<Path> root = Path::parse("/" + mount.s3.prefix);
  const Result<Path> snapshots = Path::parse("/" + prefix);
  if (!root || !snapshots || *snapshots == *root || !snapshots->view().is_within(*root)) return std::nullopt;
  return std::string(snapshots->view().relative_to(*root).text());
}

}  // namespace ragfs

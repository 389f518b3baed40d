// The rules for the backups of a mount, which apply to a configuration file and to a mount at run time alike.
//
// Thread-safety: no shared state.
#pragma once

#include <span>

#include "ragfs/config.h"

namespace ragfs {

inline constexpr int64_t kMaxTrashDays = 3'650;

// Checks the name and type of `backup`, and that its storage overlaps neither that of `mounts` nor that of their other
// backups. `backup` must be an element of mount.backups, and `mount` one of `mounts`. Errors: config.
Result<void> check_backup(const MountConfig& mount, const MountConfig& backup, std::span<const MountConfig> mounts);

}  // namespace ragfs

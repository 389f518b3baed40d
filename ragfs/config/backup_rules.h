// The rules for the backups of a mount, which apply to a configuration file and to a mount at run time alike.
//
// Thread-safety: no shared state.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "ragfs/config.h"

namespace ragfs {

inline constexpr int64_t kMaxTrashDays = 3'650;

struct InvalidBackup {
  size_t mount = 0;   // an index of the mounts
  size_t backup = 0;  // an index of that mount's backups
  std::string message;
};

// Checks the name and type of each backup, and that its storage overlaps neither that of `mounts` nor that of their
// other backups.
std::vector<InvalidBackup> check_backups(std::span<const MountConfig> mounts);

}  // namespace ragfs

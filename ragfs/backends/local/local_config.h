// LocalConfig: the settings of one localfs mount.
// Thread-safety: a plain value.
#pragma once

#include <cstdint>
#include <string>

#include "ragfs/durability.h"
#include "ragfs/error.h"
#include "ragfs/path.h"

namespace ragfs {

struct LocalConfig {
  // The host directory that is the root of the tree. Required; must exist when the file system is opened.
  std::string root_dir;
  // Which acknowledged mutations survive a power cut (docs/guides/local-storage.md). Path-lock files are never synced.
  Durability durability = Durability::sync;
  // Age at which a temporary file counts as left behind by a crash even if its creator may be alive (it runs on another
  // machine, or its PID was reused). Files of dead processes on this machine are stale immediately.
  int64_t stale_temp_age_ms = 3'600'000;
  // Maximum number of attempts to read or copy a file that keeps changing. The call then fails with `io`.
  int snapshot_attempts = 8;
  // Lets a background thread free the space of replaced and removed files (deferred_closer.h).
  bool closes_in_background = false;
  // The mount point of this backend. Context::root, the directory to which a caller is confined, includes the mount
  // point. The backend removes this prefix to find that directory below root_dir.
  Path mount_path;

  // Errors: config. The message names the field, its value and the allowed range.
  Result<void> validate() const;
};

}  // namespace ragfs

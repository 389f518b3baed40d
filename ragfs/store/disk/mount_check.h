// MountCheck: detects that a cache directory is no longer on the file system of its disk.
//
// When a disk is unmounted, its mount point remains as an empty directory of the enclosing file system. A cache would
// accept that directory and fill the wrong disk. Each call of check() therefore records the mount point of the file
// system that contains the directory. A later call walks up from the directory to its present mount point, and fails if
// it passes a recorded mount point on the way. For example, a check of /mnt/ssd/cache records /mnt/ssd. After an
// unmount the directory is on /, and the walk to / passes /mnt/ssd. Mount points are compared by path, not by device,
// so a replacement disk is accepted.
//
// A mount point is recorded as a file in the state directory. The file is named after a hash of the mount point, and
// its content is never read.
//
// Thread-safety: check() may be called from any thread.
#pragma once

#include <set>
#include <string>
#include <utility>

#include "ragfs/base/sync.h"
#include "ragfs/error.h"

namespace ragfs {

class MountCheck {
 public:
  // The mount points of the cache disks are remembered as files in `state_dir`. If `state_dir` is empty or not
  // writable, they are remembered only as long as this object exists.
  explicit MountCheck(std::string state_dir) : state_dir_(std::move(state_dir)) {}

  // Fails if the disk of `directory` is no longer mounted. Call it before anything is written to `directory`. Blocks if
  // the disk hangs. If the directory cannot be examined, the check passes, because the caller's attempt to open the
  // directory will then give a more precise error.
  // Errors: unavailable; the message says what the operator can do.
  Result<void> check(const std::string& directory);

 private:
  std::string record_path(const std::string& mount_point) const;
  void record(const std::string& mount_point);

  const std::string state_dir_;
  Mutex mutex_;
  // The mount points that could not be remembered as files in the state directory.
  std::set<std::string> unsaved_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs

// MountCheck: detects that a cache directory is no longer on the file system of its disk.
//
// When a disk is unmounted, its mount point remains as an empty directory of the enclosing file system. A cache would
// accept that directory and fill the wrong disk. So each check records the mount point that the directory is on. A
// later check walks up from the directory to its present mount point, and fails if it passes a recorded one. For
// example, a check of /mnt/ssd/cache records /mnt/ssd. After an unmount the directory is on /, and the walk to / passes
// /mnt/ssd. Mount points are compared by path, not by device, so a replacement disk is accepted.
//
// A record is a file in the state directory, named after a hash of the mount point. Its content is never read.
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
  // If `state_dir` is empty or not writable, the records last only as long as this object.
  explicit MountCheck(std::string state_dir) : state_dir_(std::move(state_dir)) {}

  // Call it before anything is written to `directory`. Blocks if the disk hangs. A directory that cannot be examined
  // passes, because opening it gives the better error. Errors: unavailable; the message says what to do.
  Result<void> check(const std::string& directory);

 private:
  std::string record_path(const std::string& mount_point) const;
  void record(const std::string& mount_point);

  const std::string state_dir_;
  Mutex mutex_;
  std::set<std::string> unsaved_ RAGFS_GUARDED_BY(mutex_);  // mount points whose record could not be written
};

}  // namespace ragfs

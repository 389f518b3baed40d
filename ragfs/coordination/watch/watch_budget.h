// WatchBudget: one watcher's share of the inotify limits of its user.
//
// All RAGFS processes of a user take at most half of the instances and half of the watches, so that editors and other
// programs keep working. A share is a set of locked bytes of one empty file, so it ends with its process.
// Thread safety: not thread-safe.
#pragma once

#include <cstddef>
#include <set>
#include <string>

#include "ragfs/base/file_io.h"
#include "ragfs/base/fork_guard.h"

namespace ragfs {

struct WatchLimits {
  std::string budget_directory = "/dev/shm";
  std::string sysctl_directory = "/proc/sys/fs/inotify";
};

class WatchBudget {
 public:
  // If the file cannot be used, the budget limits only this watcher.
  explicit WatchBudget(const WatchLimits& limits);

  // Errors: full (the message names the limit to raise).
  Result<void> reserve_instance();
  // Makes the share at least `count` watches. Errors: full.
  Result<void> reserve_watches(size_t count);

 private:
  // Locks one more of the `count` bytes from `first` on.
  bool lock_byte(off_t first, size_t count);

  const size_t max_instances_;
  const size_t max_blocks_;
  size_t blocks_ = 0;
  std::set<off_t> held_;
  OwnedFd fd_;
  ForkGuard fork_guard_;
};

}  // namespace ragfs

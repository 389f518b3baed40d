// WatchBudget: one watcher's share of the inotify limits of its user.
//
// All RAGFS processes of a user together take at most half of the inotify instances and half of the watches, so that
// editors and other programs keep working. A watcher reserves its share by locking bytes of one empty file that these
// processes share. The kernel therefore releases the share when the process ends.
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
  // Opens the file in which the user's RAGFS processes reserve their shares of the inotify limits. If that fails, the
  // budget applies the limits to this watcher alone.
  explicit WatchBudget(const WatchLimits& limits);

  // Reserves one inotify instance. Errors: full (the message names the limit to raise).
  Result<void> reserve_instance();
  // Grows this watcher's share to at least `count` watches. Errors: full.
  Result<void> reserve_watches(size_t count);

 private:
  // Locks one free byte among the `count` bytes that start at `first`. Returns false if none is free.
  bool lock_byte(off_t first, size_t count);

  const size_t max_instances_;
  const size_t max_blocks_;
  size_t blocks_ = 0;
  std::set<off_t> held_;
  OwnedFd fd_;
  ForkGuard fork_guard_;
};

}  // namespace ragfs

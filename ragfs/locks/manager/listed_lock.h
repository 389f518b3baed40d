// ListedLock: one path lock, as `ragfs locks` shows it to an operator.
// Thread-safety: plain values without synchronization.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/path.h"

namespace ragfs {

struct ListedLock {
  // The name of a lock file has only a simplified form of the locked name (lock_names.h). If nothing else reveals that
  // name, `path` ends with the simplified form, and `is_path_exact` is false.
  std::string path;
  bool is_path_exact = true;
  bool tree = false;
  std::string owner = {};                 // "" if the token is unreadable
  std::vector<std::string> holders = {};  // the owner's lock sets, if the token names them (lock_token.h)
  std::string file = {};                  // the lock file; "" for other kinds of locks
  // A token has only the time of its last renewal. Only the holding process knows when it got the lock.
  std::optional<int64_t> since_renewal_ms = {};
  std::optional<int64_t> held_ms = {};
  bool is_stale = false;  // the next process that needs the path removes this lock

  // Whether this lock is at or below `other`, or is a tree lock above it.
  bool concerns(PathView other) const {
    if (!PathView::is_normal(path)) return false;
    const PathView own = PathView::from_normal(path);
    return own.is_within(other) || (tree && other.is_within(own));
  }
};

// Called after each directory or batch of Redis keys that a listing of locks has searched.
using LockListingProgress = std::function<void()>;

}  // namespace ragfs

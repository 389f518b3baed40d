// NestedRoots: tracks the mounts whose root is a subdirectory of a shared backend identity, and detects when such a
// root is moved. For example, local mounts of /data and /data/a share the identity of /data. The second mount is
// nested, and its prefix is "/a". All paths here are relative to the identity's root.
//
// A nested mount builds its cache keys from the identity and the path of its root. Renaming or removing that root, or
// an ancestor, makes these keys wrong permanently, because the mount keeps using the directory that it opened. The
// mount then stops caching, and each of its mutations invalidates the whole identity.
//
// A mutation marks the root as moved while it holds the lock on its paths (the mutation lock; see mutation.h). It does
// so after it has appended its intent, and before the backend call. Other calls check moved() after taking their stamp
// or their lock. So a call either sees the move, or is older than the mutation, whose commit invalidates its entries.
// Moves by other processes are detected when their inotify event arrives (outside_changes.h).
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/path.h"

namespace ragfs {

class NestedRoot {
 public:
  explicit NestedRoot(std::string prefix) : prefix_(std::move(prefix)) {}
  bool moved() const { return moved_.load(std::memory_order_acquire); }

 private:
  friend class NestedRoots;
  const std::string prefix_;
  std::atomic<bool> moved_{false};
};

class NestedRoots {
 public:
  // The roots that one call has marked as moved. Roots that were already marked are left out, so that unmark() cannot
  // undo the mark of an earlier move.
  using Marked = std::vector<std::shared_ptr<NestedRoot>>;

  // Tracks the root at `prefix`, a normalized path, for as long as the result is alive.
  std::shared_ptr<NestedRoot> add(std::string prefix);
  // Marks the roots at and below `path`.
  Marked mark_subtree_moved(PathView path) { return mark(path, true); }
  // Marks only a root at `path`. This is enough for operations that require an empty directory.
  Marked mark_moved(PathView path) { return mark(path, false); }
  // False if no root was ever added.
  bool any() const { return any_.load(std::memory_order_relaxed); }
  // Undoes the marks after a backend call that certainly had no effect. The caller still holds the mutation lock.
  static void unmark(const Marked& marked);

 private:
  Marked mark(PathView path, bool recursive);

  std::atomic<bool> any_{false};
  Mutex mutex_;
  std::vector<std::weak_ptr<NestedRoot>> roots_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs

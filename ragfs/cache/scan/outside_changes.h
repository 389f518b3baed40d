// OutsideChanges: handles the changes that other programs have made, or may have made, in the backend of one mount.
//
// It appends a *mark* to the invalidation log. The mark makes this process revalidate the affected entries once, if
// they were cached before the mark. A file whose version is unchanged is then served without being read again.
//
// An exclusive mount expects no outside changes. If one is proven there, all nodes (the processes that use the backend)
// revalidate all their existing entries. See docs/internals/consistency.md, "Recognizing an outside change".
// All paths are relative to the mount.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <span>
#include <utility>
#include <vector>

#include "ragfs/cache/coherence/mutation_plan.h"
#include "ragfs/cache/mount_cache_state.h"

namespace ragfs {

class OutsideChanges {
 public:
  // `warn` is called with one of the changed paths when an exclusive mount finds an outside change. The function may be
  // empty.
  OutsideChanges(MountCacheState& mount, std::function<void(PathView)> warn) : mount_(mount), warn_(std::move(warn)) {}

  // Handles an event of a DirectoryWatcher. While `path` has an open intent, it does nothing and returns false, because
  // that running mutation may have caused the event. The caller must then repeat the call later. The delay is safe,
  // because reads of `path` bypass the cache while the intent is open.
  bool on_event(PathView path, bool is_directory, bool renamed_into_place);
  // Makes later reads revalidate every entry at and below `path`, and read the listings above `path` again.
  void require_revalidation(PathView path);

  // Decides which differences between the cache and the backend are outside changes. Call it when a backend read that
  // began at the stamp `start` contradicts `entry`, the cached entry of `target`. `changed` has the paths that differ:
  // the file itself, or children of the listing.
  // Polls the log, and returns the paths whose difference no RAGFS mutation can have caused. Returns no paths unless
  // the mount is exclusive.
  std::vector<Path> unexplained(const CachePath& target, const CacheHit& entry, Stamp start, std::vector<Path> changed,
                                Deadline deadline) const;
  // Removes from `paths` every path that a RAGFS mutation may have created, changed or removed after `since`. Uses this
  // process's current view of the log, and does not poll.
  void erase_mutated(std::vector<Path>& paths, Stamp since) const;
  // True for the files that RAGFS itself may write without announcing that in the log, such as lock files.
  bool is_own_file(PathView path) const;
  // Reports outside changes of the subtrees at `changed`, which must not be empty, to all processes that use the
  // backend. They raise their floors, and so revalidate their existing entries.
  // The method then logs a warning, unless this process may have missed a RAGFS write since `entry` was filled. That
  // write, and not another program, may then have caused the difference.
  void announce(const CacheHit& entry, std::span<const Path> changed, Deadline deadline);
  // Call it for a file that differs from its `entry` while the log cannot be polled. The difference is remembered. When
  // the log answers again, the difference is reported as an outside change unless a mutation explains it.
  void defer(const CachePath& target, const CacheHit& entry) const;

 private:
  // True if the file has the version that this process wrote last.
  bool is_own_write(PathView path) const;
  void mark(PathView path, bool with_subtree) const;

  MountCacheState& mount_;
  const std::function<void(PathView)> warn_;
};

}  // namespace ragfs

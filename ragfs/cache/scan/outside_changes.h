// OutsideChanges: handles the changes that other programs have made, or may have made, in the backend of one mount.
//
// It appends a mark to the invalidation log, so that this process revalidates the older entries once. An unchanged file
// is then served without being read again. Paths are relative to the mount.
// In an exclusive mount, a proven outside change makes all nodes revalidate all their older entries.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <span>
#include <utility>
#include <vector>

#include "ragfs/cache/coherence/mutation_plan.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/fs/key_lister.h"

namespace ragfs {

class OutsideChanges {
 public:
  // `warn`: see MountCacheConfig::on_outside_change.
  OutsideChanges(MountCacheState& mount, std::function<void(PathView)> warn) : mount_(mount), warn_(std::move(warn)) {}

  // Handles an event of a DirectoryWatcher. Returns false, and does nothing, while `path` has an open intent: the event
  // may belong to that mutation. Reads bypass the cache until then, and the caller must repeat the call.
  bool on_event(PathView path, bool is_directory, bool renamed_into_place);
  // Revalidates everything at and below `path`, and reads the listings above it again.
  void require_revalidation(PathView path);
  // Like require_revalidation(), but trusts that the directories above `path` still exist. In an object store, the
  // listings above its parent then need no request (listing_recheck.h).
  void require_revalidation_of_contents(PathView path);

  // A backend read that began at `start` contradicts `entry` of `target` about `changed`: the file itself, or children
  // of the listing. Returns those for which no mutation can be the cause, and none unless the mount is meant to be
  // exclusive. Polls the log.
  std::vector<Path> unexplained(const CachePath& target, const CacheHit& entry, Stamp start, std::vector<Path> changed,
                                Deadline deadline) const;
  // Removes the paths that a mutation in the view may have created, changed or removed. Does not poll.
  void erase_mutated(std::vector<Path>& paths, Stamp since) const;
  // True for the files that RAGFS itself writes without the log.
  bool is_own_file(PathView path) const;
  // Reports the subtrees at `changed` to all nodes, which raise their floors, and warns. Must not be empty.
  // It does not warn if a write that this node has missed may have changed `entry`.
  // Otherwise it suspends this node, or leaves that decision to the mount's Scanner.
  void announce(const CacheHit& entry, std::span<const Path> changed, Deadline deadline);
  // For a file that differs from its unconfirmed `entry`. An earlier report may have covered that change, so it is not
  // reported again. Unless a mutation explains it, it prolongs a running suspension of this node.
  void prolong_suspension(const CachePath& target, const CacheHit& entry, Deadline deadline);
  // For a file that differs from its `entry` while the log cannot be polled. The log decides when it returns.
  void defer(const CachePath& target, const CacheHit& entry) const;
  // Reports to all nodes if another program has written a file of `page` since `tree_scan`, which must have been
  // complete. If the log cannot tell who has written it, that only suspends this node.
  void compare_page(const ReadStart& tree_scan, const KeyPage& page) const;
  // Makes this node's mounts of the tree work as non-exclusive ones for an hour.
  void suspend() const { mount_.identity()->coordinator->outside_changes().prolong(); }

 private:
  // True if the file has the version that this process wrote last.
  bool is_own_write(PathView path) const;
  void mark(PathView path, bool with_subtree) const;

  MountCacheState& mount_;
  const std::function<void(PathView)> warn_;
};

}  // namespace ragfs

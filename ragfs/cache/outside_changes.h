// OutsideChanges: handles the changes that other programs have made, or may have made, in the backend of one mount.
//
// It appends a mark to the invalidation log, so that this process revalidates the older entries once. An unchanged file
// is then served without being read again. Paths are relative to the mount.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include "ragfs/cache/coherence/mutation_plan.h"
#include "ragfs/cache/mount_state.h"

namespace ragfs {

class OutsideChanges {
 public:
  explicit OutsideChanges(MountState& mount) : mount_(mount) {}

  // Handles an event of a DirectoryWatcher. Returns false, and does nothing, while `path` has an open intent: the event
  // may belong to that mutation. Reads bypass the cache until then, and the caller must repeat the call.
  bool on_event(PathView path, bool is_directory, bool renamed_into_place);
  // Revalidates everything at and below `path`, and reads the listings above it again.
  void suspect(PathView path);

 private:
  // True if the file has the version that this process wrote last.
  bool is_own_write(PathView path) const;
  void mark(PathView path, bool with_subtree) const;

  MountState& mount_;
};

}  // namespace ragfs

// DirectoryEditor: creates the directories of one localfs, and removes and renames their entries.
//
// Other processes may change the same directories meanwhile. Each change is synced as far as the durability requires.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <vector>

#include "ragfs/backend.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/syncer.h"
#include "ragfs/backends/local/temp_files.h"

namespace ragfs {

class DirectoryEditor {
 public:
  // The arguments must outlive the object.
  DirectoryEditor(const LocalPaths& paths, Syncer& syncer, TempNames& temp_names, const TempCleaner& temp_cleaner)
      : paths_(paths), syncer_(syncer), temp_names_(temp_names), temp_cleaner_(temp_cleaner) {}

  FlaggedResult<void> mkdir(TrackedCall& call, PathView path, uint32_t mode);
  // Creates the missing ancestors of `path`. The caller must flush `directories`.
  Result<void> make_parents(TrackedCall& call, PathView path, uint32_t mode, DirectorySyncs& directories);
  // For remove(), `path` must not be the root.
  FlaggedResult<void> remove(TrackedCall& call, PathView path);
  FlaggedResult<void> remove_all(TrackedCall& call, PathView path);
  // Not atomic if rename(2) fails with EXDEV; see StepwiseMove.
  FlaggedResult<void> rename(TrackedCall& call, PathView from, PathView to, RenameSource allowed);
  // Returns whether an interrupted rename(from, to) has created `to`, so that repeating it finishes the move.
  bool is_unfinished_move(const Context& ctx, PathView from, PathView to) const;

 private:
  // Creates a directory with `mode`, regardless of the umask. kDefaultDirMode means "no preference": the umask or the
  // parent's default ACL then applies. Returns 0 or a negated errno.
  int make_directory(const NamedEntry& entry, uint32_t mode) const;
  // Recursively removes the contents of a directory. Errors: those of remove_all().
  Result<void> remove_children(TrackedCall& call, PathView path);
  // Unlinks the files in one directory and appends its subdirectories to `subdirs`.
  Result<void> unlink_files(TrackedCall& call, PathView dir_path, std::vector<Path>& subdirs);
  // Syncs a file that is about to replace another, so that a power cut cannot leave the target empty.
  Result<void> sync_before_replacing(PathView from, const NamedEntry& entry, const struct stat& source);
  // Renames an entry whose status is `source`, and syncs as far as the durability requires.
  Result<void> rename_entry(const TrackedCall& call, PathView from, const NamedEntry& old_entry,
                            const struct stat& source, PathView to, const NamedEntry& new_entry);

  const LocalPaths& paths_;
  PosixFiles& files_ = paths_.files();
  Syncer& syncer_;
  TempNames& temp_names_;
  const TempCleaner& temp_cleaner_;
};

}  // namespace ragfs

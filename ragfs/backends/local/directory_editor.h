// DirectoryEditor: creates the directories of one localfs, and removes and renames their entries.
//
// Other processes may change the same directories meanwhile. Each change is synced as far as the durability requires.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <vector>

#include "ragfs/backend.h"
#include "ragfs/backends/local/deferred_closer.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/rename_probe.h"
#include "ragfs/backends/local/syncer.h"
#include "ragfs/backends/local/temp_files.h"

namespace ragfs {

class DirectoryEditor {
 public:
  // The arguments must outlive the object.
  DirectoryEditor(const LocalPaths& paths, Syncer& syncer, TempNames& temp_names, const TempCleaner& temp_cleaner,
                  RenameProbe& rename_probe, DeferredCloser& closer)
      : paths_(paths),
        syncer_(syncer),
        temp_names_(temp_names),
        temp_cleaner_(temp_cleaner),
        rename_probe_(rename_probe),
        closer_(closer) {}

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
  // The result of reading a directory once and unlinking its files.
  struct UnlinkPass {
    bool removed_any = false;
    bool kept_lock_file = false;
    std::vector<Path> subdirs;
  };
  // A rename whose paths have been resolved.
  struct Move {
    PathView from;
    const NamedEntry& old_entry;
    const struct stat& source;  // the status of `old_entry`
    PathView to;
    const NamedEntry& new_entry;
    Durability durability;
  };

  // Creates a directory with `mode`, regardless of the umask. kDefaultDirMode means "no preference": the umask or the
  // parent's default ACL then applies. Returns 0 or a negated errno.
  int make_directory(const NamedEntry& entry, uint32_t mode) const;
  enum class Attempt : uint8_t { done, must_repeat };
  // Creates `dir` and its missing ancestors.
  Result<Attempt> try_make_directories(TrackedCall& call, PathView dir, uint32_t mode, DirectorySyncs& directories);

  // remove_children() for a directory that may have symlinks among its ancestors, and may vanish meanwhile.
  Result<void> make_empty(TrackedCall& call, PathView path, const NamedEntry& entry);
  // Recursively removes the contents of a directory. Errors: those of remove_all().
  Result<void> remove_children(TrackedCall& call, PathView path);
  // Must be repeated if the directory has new entries. After the deadline, that is an error.
  Result<Attempt> remove_if_empty(TrackedCall& call, PathView dir_path);
  // Unlinks the files in one directory and returns its subdirectories.
  Result<std::vector<Path>> unlink_files(TrackedCall& call, PathView dir_path);
  Result<UnlinkPass> run_unlink_pass(TrackedCall& call, PathView dir_path, int dir_fd, bool keeps_lock_file);
  Result<void> unlink_child(TrackedCall& call, PathView dir_path, int dir_fd, const char* name, UnlinkPass& pass);

  // Locks both entries, renames, and syncs as far as the durability requires.
  Result<void> rename_entry(const TrackedCall& call, const Move& move);
  // Syncs the source if it replaces a file. A power cut could otherwise lose both the old and the new contents.
  Result<void> sync_before_replacing(const Move& move);
  // Whether rename(2) could fail after it has deleted the target.
  bool endangers_target(const Move& move);
  Result<void> rename_or_move_stepwise(const Context& ctx, const Move& move);
  Result<void> move_stepwise(const Context& ctx, const Move& move);

  const LocalPaths& paths_;
  PosixFiles& files_ = paths_.files();
  Syncer& syncer_;
  TempNames& temp_names_;
  const TempCleaner& temp_cleaner_;
  RenameProbe& rename_probe_;
  DeferredCloser& closer_;
};

}  // namespace ragfs

// FileReplacer: the atomic whole-file writes of one localfs. Each takes two steps, alone or in a batch:
// 1. stage() writes the data to a temporary file in the target's directory.
// 2. commit() syncs that file (Durability::atomic and sync), renames it over the target with publish(), and syncs the
//    directory (Durability::sync only). A batch syncs its files together, and then its directories.
//
// A rename cannot replace a file that has hard links or whose metadata cannot be copied; see also allows_rewrite().
// make_temp() then returns null, and stage() rewrites the target in place. Such a write is complete after step 1, and
// its Staged::temp is null. If only the rename fails, publish() does the rewrite.
//
// On a non-local file system, both files are closed during the rename (name_lock.h), and the RenameProbe must allow it.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "ragfs/backends/local/directory_editor.h"
#include "ragfs/backends/local/in_place_writer.h"
#include "ragfs/backends/local/local_reader.h"
#include "ragfs/backends/local/rename_probe.h"

namespace ragfs {

// Returns the mode for a new copy of a file. The group and other users get no permission unless they may read the file.
mode_t mode_of_copy(mode_t original);

class FileReplacer {
 public:
  // The arguments must outlive the object. Only copies use `reader` and `editor`.
  FileReplacer(const LocalPaths& paths, Syncer& syncer, TempNames& temp_names, TempCleaner& temp_cleaner,
               RenameProbe& rename_probe, InPlaceWriter& in_place, LocalReader& reader, DirectoryEditor& editor,
               DeferredCloser& closer)
      : paths_(paths),
        syncer_(syncer),
        temp_names_(temp_names),
        temp_cleaner_(temp_cleaner),
        rename_probe_(rename_probe),
        in_place_(in_place),
        reader_(reader),
        editor_(editor),
        closer_(closer) {}

  // As the methods of Backend. A missing file is created with `new_mode`, which the umask restricts.
  Result<WriteResult> write_from(TrackedCall& call, PathView path, const DataSource& source, WriteFlag flag,
                                 mode_t new_mode = kNewFileMode);
  std::vector<Result<WriteResult>> write_many(TrackedCall& call, std::span<const WriteItem> items);
  std::vector<Result<WriteResult>> copy_many(TrackedCall& call, std::span<const CopyItem> items);
  FlaggedResult<bool> compare_and_swap(TrackedCall& call, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement);

 private:
  enum class Copied : uint8_t { completely, source_changed };
  enum class Placement : uint8_t {
    renamed,
    needs_rewrite,  // the target exists, and must be rewritten in place
  };

  // New contents that wait in a temporary file for commit(). `temp` is null if there is nothing to rename.
  struct Staged {
    PathView path;
    Target target;
    std::unique_ptr<TempFile> temp;  // declared after `target`, whose directory descriptor it uses
    bool exclusive = false;          // fail with already_exists instead of replacing a file
    bool compared = false;           // the caller holds the EntryLock, and the target must still be as it was
    WriteResult result;
  };
  using StageItem = std::function<Result<Staged>(size_t index, DirectorySyncs& directories)>;

  // Checks that this process may overwrite the existing `target`.
  // Errors: is_a_directory, invalid_operation, permission_denied.
  Result<void> check_writable(PathView path, const Target& target) const;
  // Creates an empty temporary file with the target's metadata. Returns null if the target must be rewritten in place.
  Result<std::unique_ptr<TempFile>> make_temp(PathView path, const Target& target, mode_t new_mode) const;
  // The stage functions fill a temporary file, or at once rewrite the target in place. publish() renames that file.
  Result<Staged> stage(TrackedCall& call, PathView path, Target target, const DataSource& data,
                       mode_t new_mode = kNewFileMode, bool compared = false);
  Result<Staged> stage_write(TrackedCall& call, PathView path, const DataSource& data, WriteFlag flag, mode_t new_mode);
  Result<Staged> stage_new_file(TrackedCall& call, PathView path, const DataSource& data, mode_t new_mode);
  Result<Staged> stage_copy(TrackedCall& call, PathView from, PathView to, DirectorySyncs& directories);
  Result<WriteResult> publish(TrackedCall& call, Staged& staged, DirectorySyncs& directories);
  // Closes the file that publish() has renamed, and returns its metadata.
  Result<WriteResult> close_published(Staged& staged);
  // Copies `source`, the file at `from`, to `temp`.
  Result<Copied> try_copy(PathView from, const OpenFile& source, PathView to, TempFile& temp);
  // Renames the temporary file under `lock`.
  Result<Placement> rename_into_place(const TrackedCall& call, Staged& staged, EntryLock::Held& lock);
  // The rename of a write that is not exclusive.
  Result<Placement> replace_or_create(const TrackedCall& call, Staged& staged, EntryLock::Held& lock);
  // Frees the name of a lock file unless may_be_lock_file(). Returns -ENOENT if it is free, 0 if it is not, or an
  // errno.
  int clear_lock_name(const NamedEntry& entry) const;
  // Syncs the temporary files, renames them in order, and syncs the directories, as far as the durability requires.
  std::vector<Result<WriteResult>> commit(TrackedCall& call, std::span<Result<Staged>> batch,
                                          DirectorySyncs& directories);
  Result<WriteResult> commit_one(TrackedCall& call, Result<Staged> staged);
  // Stages and commits `count` items in batches of up to `max_batch`.
  std::vector<Result<WriteResult>> commit_many(TrackedCall& call, size_t count, size_t max_batch,
                                               const StageItem& stage_item);
  // Locks the file for a compare-and-swap. Returns nullopt if it is missing or differs from `expected`.
  Result<std::optional<LockedFile>> lock_if_equal(TrackedCall& call, PathView path, std::string_view expected) const;
  // The second step of a compare-and-swap on a non-local file system, if only the open file excludes other hosts.
  Result<bool> swap_while_open(TrackedCall& call, PathView path, LockedFile& file, std::string_view replacement);

  const LocalPaths& paths_;
  PosixFiles& files_ = paths_.files();
  Syncer& syncer_;
  TempNames& temp_names_;
  TempCleaner& temp_cleaner_;
  RenameProbe& rename_probe_;
  InPlaceWriter& in_place_;
  LocalReader& reader_;
  DirectoryEditor& editor_;
  DeferredCloser& closer_;
};

}  // namespace ragfs

// Pruner: moves the copies whose originals no longer exist ("surplus" copies) to the trash.
//
// A surplus copy is of one of three kinds:
// - A copy is *explained* if the RemovalLog has a removal or rename that covers its path. Such a copy is removed.
//   After a rename, the file is first copied to its new name.
// - A *late copy* is one that this round has created while its original was being removed. It is removed even
//   without a removal record, because another process may already have deleted that record.
// - Any other copy belongs to a *lost* file. These copies are collected, so that the caller can judge the whole loss.
// Thread safety: belongs to the thread of its round.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "ragfs/mirror/copier.h"
#include "ragfs/mirror/round.h"

namespace ragfs {

class Pruner {
 public:
  struct Counts {
    uint64_t surplus_files = 0;  // all files that only the backup has, whether they were removed deliberately or lost
    uint64_t lost_files = 0;
    uint64_t removed_files = 0;
    int64_t newest_lost_ns = 0;  // the latest modification time of the copies that recheck_lost() has seen
    bool is_partial = false;     // a directory of the backup could not be listed, so more files may be lost
  };

  // Borrows `round`.
  explicit Pruner(Round& round) : round_(round), trees_(round.trees) {}

  // If a single path fails, the methods below pass its error to Round::note_failure() and continue. They return an
  // error only if the mirror's whole pass must end.

  // Adds a file or a subtree that the backup has and the primary lacks. The paths in it that the mirror does not own,
  // such as another program's data, are ignored.
  Result<void> add(PathView root, FileKind kind);
  // Call this before add() if the primary's file was removed while `task` copied it. If the task has created a new
  // copy, the Pruner then removes that copy. It needs no removal record for this, because another process may have
  // deleted the record before the copy existed.
  void note_vanished(const CopyTask& task);
  // Goes through the paths given to add(). Removes the copies of files that were removed or renamed through RAGFS, or
  // that vanished while this pass first copied them. Collects the others as lost. Call this after the last add().
  Result<void> remove_explained();
  // If the primary also lacks a directory above a lost file, counts the other files in the backup's copy of that
  // directory as lost too, unless a recorded removal covers them. This reveals the real size of a large loss, of which
  // this pass may have seen only a few files. Call this after remove_explained(), and only while the loss seems small.
  Result<void> add_lost_directories();
  // Checks the lost files again, and drops those from the list that only seemed lost because of a concurrent change.
  Result<void> recheck_lost();
  Result<void> remove_lost();

  const Counts& counts() const { return counts_; }

 private:
  enum class Pruned : uint8_t { kept, removed };
  struct Entry {
    Path path;
    bool is_directory = false;
    Result<Pruned> outcome = Pruned::kept;
    // The file or its directory was renamed, but the primary has no file at the destination.
    bool is_left_by_rename = false;
    bool is_root = false;       // this path was passed to add(), and is not below another added directory
    bool has_returned = false;  // the primary has the path again
  };

  bool is_below_root(PathView path) const;
  // Finds the overwrites that have in fact created a new copy, because another task or process had just removed the
  // earlier copy. Moves their paths from `overwritten_` to `late_`, so that the new copies are removed too.
  void find_late_overwrites();
  bool is_explained(PathView path) const { return explained_.explains(path) || late_.contains(path.text()); }
  // Calls classify() for each path of the subtree, and for a directory only after its entries.
  Result<void> classify_subtree(PathView root);
  Result<void> classify(PathView path, bool is_directory);
  bool accepts_loss() const;
  void add_lost(Entry entry);
  Result<void> remove_batch();
  // Takes the renamed files that are missing at their destination (`is_left_by_rename`) out of `entries`. Each is
  // either counted as lost or queued again.
  Result<void> extract_lost(std::vector<Entry>& entries);
  Result<void> remove_entries(std::span<Entry> entries);
  // Removes the entries and sets their outcomes: first the files, and then the directories from the deepest up.
  void remove_concurrently(std::span<Entry> entries) const;
  // Copies each renamed file in `entries` to its new name in the backup, before its old copy is removed. Sets the
  // entry's `is_left_by_rename`, and sets an error as its outcome if the copying has failed. If the primary's file is
  // removed while it is copied, the new copy is appended to `entries`, so that it is removed too.
  Result<void> copy_destinations(std::vector<Entry>& entries);
  // Call this if `alias` cannot be copied because the backup's disk confuses it with an entry of another spelling.
  // Succeeds if that entry is about to be removed, and otherwise fails with already_exists.
  Result<void> check_becomes_free(PathView alias) const;
  Result<void> check_moved(PathView source, const CopyTask& destination) const;
  Result<Pruned> remove(Entry& entry) const;
  // Filters `lost_`. With `is_present`, it keeps the files that exist in `tree`, and otherwise those that do not.
  // Directories always stay in the list.
  Result<void> keep_lost_if(const ComparedTree& tree, bool is_present);

  Round& round_;
  const TreePair& trees_;
  std::map<std::string, FileKind, std::less<>> roots_;
  RemovalIndex explained_;
  std::set<std::string, std::less<>> late_;
  // The paths whose copies this pass has overwritten while the primary's file was being removed. Each value is the
  // trash folder of the batch that overwrote the copy (CopyTask::found_copy_at).
  std::map<Path, Path> overwritten_;
  // Set only during add_lost_directories(): the paths that were already counted as lost.
  std::optional<std::set<Path>> counted_;
  std::vector<Entry> batch_;
  // The lost files and directories. The list has a size limit, but `counts_` also counts the files that do not fit.
  std::vector<Entry> lost_;
  Counts counts_;
};

}  // namespace ragfs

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
    uint64_t surplus_files = 0;  // all files without an original, whether explained or lost
    uint64_t lost_files = 0;
    uint64_t removed_files = 0;
    int64_t newest_lost_ns = 0;  // the latest modification time of the copies that recheck_lost() has seen
    bool is_partial = false;     // a directory of the backup could not be listed, so more files may be lost
  };

  // Borrows `round`.
  explicit Pruner(Round& round) : round_(round), trees_(round.trees) {}

  // The methods pass the failure of one path to Round::note_failure(). Their errors concern the whole round.

  // Adds a file or a subtree of the backup that the primary lacks. Unrelated data in it is ignored.
  Result<void> add(PathView root, FileKind kind);
  // Call this before add() for a task with the outcome `vanished`, because the task may have made a late copy.
  void note_vanished(const CopyTask& task);
  // Removes the explained and late copies among the added paths, and collects the lost ones. Call this after the last
  // add().
  Result<void> remove_explained();
  // If the primary also lacks a directory above a lost file, counts the other lost copies in that directory too. The
  // round may have seen only a few files of a large loss, and this reveals the real size. Call this after
  // remove_explained(), and only while the loss seems small.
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
  // Moves a path from `overwritten_` to `late_` if another round had removed its earlier copy before our write.
  void find_late_overwrites();
  bool is_explained(PathView path) const { return explained_.explains(path) || late_.contains(path.text()); }
  // Calls classify() for each path of the subtree, and for a directory only after its entries.
  Result<void> classify_subtree(PathView root);
  Result<void> classify(PathView path, bool is_directory);
  bool accepts_loss() const;
  void add_lost(Entry entry);
  Result<void> remove_batch();
  // Removes the files with `is_left_by_rename` from `entries`. Each is either counted as lost or queued again.
  Result<void> extract_lost(std::vector<Entry>& entries);
  Result<void> remove_entries(std::span<Entry> entries);
  // Removes the entries and sets their outcomes: first the files, and then the directories from the deepest up.
  void remove_concurrently(std::span<Entry> entries) const;
  // For each entry that was renamed, copies the file at the destination. Sets the entry's `is_left_by_rename`, and sets
  // an error as its outcome if the destination could not be copied. If this makes a late copy of a destination, that
  // copy is appended to `entries`, so that it is removed too.
  Result<void> copy_destinations(std::vector<Entry>& entries);
  // Errors: already_exists unless the entry that `alias` reaches is about to be removed.
  Result<void> check_becomes_free(PathView alias) const;
  Result<void> check_moved(PathView source, const CopyTask& destination) const;
  Result<Pruned> remove(Entry& entry) const;
  // Filters `lost_`: a file stays in the list only if its presence in `tree` equals `is_present`. Directories stay.
  Result<void> keep_lost_if(const ComparedTree& tree, bool is_present);

  Round& round_;
  const TreePair& trees_;
  std::map<std::string, FileKind, std::less<>> roots_;
  RemovalIndex explained_;
  std::set<std::string, std::less<>> late_;
  // The vanished paths that already had a copy before this round wrote them, each with its CopyTask::found_copy_at.
  std::map<Path, Path> overwritten_;
  // Set only during add_lost_directories(): the paths that were already counted as lost.
  std::optional<std::set<Path>> counted_;
  std::vector<Entry> batch_;
  std::vector<Entry> lost_;  // the list is bounded; `counts_` also counts the lost files that do not fit
  Counts counts_;
};

}  // namespace ragfs

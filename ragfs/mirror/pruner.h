// Pruner: moves the copies that have lost their originals to the trash.
//
// A copy that the RemovalLog explains is removed, but only after the backup has the file under its new name. So is a
// *late copy*, which this round has created while its original was removed. The record of that removal may be retired
// already. The others are *lost*. They are collected, so that the caller can decide on all of them together.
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
    uint64_t surplus_files = 0;  // explained or lost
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
  // Call this before add() for a task with the outcome `vanished`, whose copy may be late.
  void note_vanished(const CopyTask& task);
  // Call this after the last add().
  Result<void> remove_explained();
  // Adds the lost copies in the missing directories above the lost files. The round may have seen only a few files of
  // a large loss. Call this after remove_explained(), and only for a small loss.
  Result<void> add_lost_directories();
  // Looks at the lost files again, and drops those that only a concurrent change made appear lost.
  Result<void> recheck_lost();
  Result<void> remove_lost();

  const Counts& counts() const { return counts_; }

 private:
  enum class Pruned : uint8_t { kept, removed };
  struct Entry {
    Path path;
    bool is_directory = false;
    Result<Pruned> outcome = Pruned::kept;
    bool is_left_by_rename = false;  // it or its directory was renamed, but the primary lacks it at the destination
    bool is_root = false;            // was passed to add()
    bool has_returned = false;       // the primary has the path again
  };

  bool is_below_root(PathView path) const;
  // Moves the paths of `overwritten_` to `late_` if another round had removed their earlier copies.
  void find_late_overwrites();
  bool is_explained(PathView path) const { return explained_.explains(path) || late_.contains(path.text()); }
  // Passes the subtree to classify(), each directory after its entries.
  Result<void> classify_subtree(PathView root);
  Result<void> classify(PathView path, bool is_directory);
  bool accepts_loss() const;
  void add_lost(Entry entry);
  Result<void> remove_batch();
  // Takes the files that a rename has left behind out of `entries`.
  Result<void> extract_lost(std::vector<Entry>& entries);
  Result<void> remove_entries(std::span<Entry> entries);
  // Sets their outcomes: first those of the files, and then those of the directories from the deepest up.
  void remove_concurrently(std::span<Entry> entries) const;
  // Sets an error in the entries whose destination could not be copied, and `is_left_by_rename`. Appends the late
  // copies of destinations.
  Result<void> copy_destinations(std::vector<Entry>& entries);
  // Errors: already_exists unless the entry that `alias` reaches is about to be removed.
  Result<void> check_becomes_free(PathView alias) const;
  Result<void> check_moved(PathView source, const CopyTask& destination) const;
  Result<Pruned> remove(Entry& entry) const;
  // Keeps the lost files whose presence in `tree` equals `is_present`, and all directories.
  Result<void> keep_lost_if(const ComparedTree& tree, bool is_present);

  Round& round_;
  const TreePair& trees_;
  std::map<std::string, FileKind, std::less<>> roots_;
  RemovalIndex explained_;
  std::set<std::string, std::less<>> late_;
  std::map<Path, Path> overwritten_;       // the other vanished paths, each with its CopyTask::found_copy_at
  std::optional<std::set<Path>> counted_;  // during add_lost_directories(), the paths that were lost before
  std::vector<Entry> batch_;
  std::vector<Entry> lost_;  // bounded; `counts_` includes the rest
  Counts counts_;
};

}  // namespace ragfs

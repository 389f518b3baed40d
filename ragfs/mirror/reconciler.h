// Reconciler: runs one round of a Mirror. It copies first, removes afterwards, and decides whether a loss is too large.
// A copy whose original is gone is "explained" if the RemovalLog has a removal or rename through RAGFS for it.
// Otherwise it is "lost". The rules, whose reasons are in docs/internals/mirror.md:
// 1. Only the backup's current primary changes it (BackupLease), and only the paths that it owns (Ownership).
// 2. A path is made equal to the primary's present state, which is read again afterwards. Rounds may therefore be
//    repeated, and may run in several processes at once. An error never counts as absence.
// 3. A removed copy goes to the Trash. So does a replaced one, unless a write through RAGFS has replaced it. With
//    `trash_days: 0`, the Trash erases it.
// 4. An explained copy is removed without an operator. After a rename, the new name is copied first; a file that
//    is missing there counts as lost. A copy that this round has created for a file that has vanished is removed too.
// 5. Lost files are removed last, and only if every new file could be copied. apply() removes them if there are at
//    most 10, and otherwise leaves all to apply_all(). Only a file whose name a directory needs is removed at once,
//    even during a hold.
// 6. For apply_all(), a loss is large if it exceeds 1,000 files, or both 10 files and a tenth of the backup, or if the
//    primary has no file left. It then removes none of them, and stores a "hold" in the backup.
// 7. During a hold, lost copies stay and the trash does not expire. Writes and explained removals are still copied, and
//    the first overwrite of each older copy keeps it in the trash.
// 8. Only an operator ends a hold: with Authority::repairing or above, once no file is lost any more.
// With Authority::forcing, and for a backup in memory, every copy without an original counts as explained.
//
// Thread safety: belongs to one thread.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "ragfs/mirror/copier.h"
#include "ragfs/mirror/pruner.h"
#include "ragfs/mirror/round.h"

namespace ragfs {

// As in CompareOptions::read_all.
enum class Reading : uint8_t { changed_files, all_files };

class Reconciler {
 public:
  // Borrows `round`. Call one of the two methods, once.
  explicit Reconciler(Round& round) : round_(round), trees_(round.trees), pruner_(round) {}

  // Both pass the failure of one path to Round::note_failure(). Their errors concern the whole round.

  // Copies and removes the paths of `changes`, except the root.
  Result<void> apply(const ChangeSet& changes);
  // Compares the whole trees, removes the differences, and expires the trash.
  Result<void> apply_all(Reading reading);

  const Pruner::Counts& counts() const { return pruner_.counts(); }
  // Of both trees, counted once if both have them.
  uint64_t compared_paths() const { return compared_paths_; }
  // Whether apply() has left lost files, which only a comparison can judge.
  bool needs_comparison() const;

 private:
  Result<void> load_attributes();
  Result<void> compare_and_prune(Reading reading);
  Result<void> compare(PathView root, Reading reading);
  Result<void> add_difference(const ComparedPath& item);
  Result<void> add_task(CopyTask task);
  Result<void> copy_batch();
  // Saves the digests now and then, so that the next process does not read the same files again.
  void checkpoint();
  Result<void> follow_up(const CopyTask& task);
  // Copies the paths whose place the pruner may have freed.
  Result<void> copy_blocked();
  Result<void> retry_blocked();
  Result<void> compare_subtrees();
  // Queues the stored path of a change that was made through a symlink or an alias.
  void enqueue_real_path(PathView path, Change change);
  bool is_large_loss() const;
  Result<void> remove_small_loss();
  // Removes the copies of lost files, or begins, continues or ends a hold.
  Result<void> settle_loss();
  Result<void> set_hold(uint64_t lost_files);

  Round& round_;
  const TreePair& trees_;
  Pruner pruner_;
  std::vector<CopyTask> batch_;
  std::vector<Path> subtrees_;         // directories that are still to be compared
  ChangeSet blocked_;                  // paths that wait for the removal of another entry
  std::optional<Path> replaced_file_;  // the last directory of the comparison that is a file in the backup
  Deadline next_checkpoint_;           // never() unless the whole trees are compared
  uint64_t compared_paths_ = 0;
  uint64_t primary_files_ = 0;
  uint64_t files_on_both_sides_ = 0;
  bool has_unreadable_paths_ = false;
  bool has_uncopied_paths_ = false;  // which the backup lacks altogether
};

}  // namespace ragfs

// Reconciler: runs one round of a Mirror. It copies first, removes afterwards, and decides whether a loss is too large.
// A copy whose original is gone is "explained" if the RemovalLog has a removal or rename through RAGFS for its path.
// Otherwise the file is "lost". docs/internals/mirror.md gives the reasons for the following rules:
// 1. Only the backup's current primary changes it (BackupLease), and only the paths that it owns (Ownership).
// 2. A path is made equal to the primary's present state, which is read again afterwards. Rounds may therefore be
//    repeated, and may run in several processes at once. An error never counts as absence.
// 3. A removed copy goes to the Trash. So does an overwritten copy, unless a write through RAGFS has replaced the
//    original. With `trash_days: 0`, the Trash erases copies instead of keeping them.
// 4. An explained copy is removed without an operator. After a rename, the file is first copied to its new name; if the
//    primary lacks it there, it counts as lost. If this round has created a copy while the original was being removed,
//    that copy is removed too.
// 5. The copies of lost files are removed last, and only if every new file could be copied. apply() removes them if
//    there are at most 10, and otherwise leaves all of them to apply_all(). The one exception is a copied file whose
//    name is now a directory in the primary: that copy is removed at once, even during a hold.
// 6. For apply_all(), a loss is large if it exceeds 1,000 files, or both 10 files and a tenth of the backup, or if the
//    primary has no file left. apply_all() then removes no copy of a lost file, and stores a "hold" in the backup.
// 7. During a hold, the copies of lost files stay and the trash does not expire. Writes and explained removals are
//    still applied. A copy that is older than the hold goes to the trash before it is overwritten.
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

// Whether a comparison reads all files, or trusts the stored digests of unchanged files (CompareOptions::read_all).
enum class Reading : uint8_t { changed_files, all_files };

class Reconciler {
 public:
  // Borrows `round`. Call either apply() or apply_all(), and only once.
  explicit Reconciler(Round& round) : round_(round), trees_(round.trees), pruner_(round) {}

  // If a single path fails, apply() and apply_all() pass its error to Round::note_failure() and continue. They return
  // an error only if the mirror's whole pass has failed.

  // Makes each path of `changes` in the backup equal to the primary's. Skips the entry "/", which needs apply_all().
  Result<void> apply(const ChangeSet& changes);
  // Runs a full comparison of both trees, repairs the differences in the backup, and erases the expired trash.
  Result<void> apply_all(Reading reading);

  const Pruner::Counts& counts() const { return pruner_.counts(); }
  // The number of compared paths. A path that exists in both trees counts once.
  uint64_t compared_paths() const { return compared_paths_; }
  // Whether apply() has found more lost files than it may remove, so that a full comparison must decide on them.
  bool needs_comparison() const;

 private:
  Result<void> load_attributes();
  Result<void> compare_and_prune(Reading reading);
  Result<void> compare(PathView root, Reading reading);
  Result<void> add_difference(const ComparedPath& item);
  Result<void> add_task(CopyTask task);
  Result<void> copy_batch();
  // Saves the files' content hashes periodically. If this process is killed, the next one need not read those files
  // again.
  void checkpoint();
  Result<void> follow_up(const CopyTask& task);
  // Retries the paths in `blocked_`, because the Pruner may have removed the entries that were in their way.
  Result<void> copy_blocked();
  Result<void> retry_blocked();
  Result<void> compare_subtrees();
  // If `path` was changed through a symlink or under another spelling, queues the path that the primary really stores.
  void enqueue_real_path(PathView path, Change change);
  bool is_large_loss() const;
  Result<void> remove_small_loss();
  // Decides about the files that the primary has lost. It removes the copies after a small loss, and puts the backup on
  // hold after a large one. For an operator's command, it ends a hold if no file is lost any more.
  Result<void> settle_loss();
  Result<void> set_hold(uint64_t lost_files);

  Round& round_;
  const TreePair& trees_;
  Pruner pruner_;
  std::vector<CopyTask> batch_;
  std::vector<Path> subtrees_;  // directories that are still to be compared
  ChangeSet blocked_;           // paths that cannot be copied until another entry is removed
  // The last path that the comparison has found to be a directory in the primary but a file in the backup.
  std::optional<Path> replaced_file_;
  // When to save the files' content hashes next. It is never() outside a full comparison.
  Deadline next_checkpoint_;
  uint64_t compared_paths_ = 0;
  uint64_t primary_files_ = 0;
  uint64_t files_on_both_sides_ = 0;
  bool has_unreadable_paths_ = false;
  bool has_uncopied_paths_ = false;  // a path could not be copied, and the backup has no earlier copy of it
};

}  // namespace ragfs

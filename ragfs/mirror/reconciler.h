// Reconciler: runs one round of a Mirror. It copies first, removes afterwards, and decides whether a loss is too large.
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

struct ComparisonOptions {
  bool read_all = false;                             // as in CompareOptions
  std::function<void(uint64_t bytes)> on_file = {};  // as in BackupVerifySinks
};

class Reconciler {
 public:
  // Borrows `round`. Call one of the two methods, once.
  explicit Reconciler(Round& round) : round_(round), trees_(round.trees), pruner_(round) {}

  // Both pass the failure of one path to Round::note_failure(). Their errors concern the whole round.

  // Copies and removes the paths of `changes`, except the root.
  Result<void> apply(const ChangeSet& changes);
  // Compares the whole trees, removes the differences, and expires the trash.
  Result<void> apply_all(const ComparisonOptions& options);

  const Pruner::Counts& counts() const { return pruner_.counts(); }
  // Whether apply() has left lost files, which only a comparison can judge.
  bool needs_comparison() const;

 private:
  Result<void> load_attributes();
  Result<void> compare_and_prune(const ComparisonOptions& options);
  Result<void> compare(PathView root, const ComparisonOptions& options);
  Result<void> add_difference(const ComparedPath& item);
  Result<void> add_task(CopyTask task);
  Result<void> copy_batch();
  Result<void> follow_up(const CopyTask& task);
  // Copies the paths whose place the pruner may have freed.
  Result<void> copy_blocked();
  Result<void> retry_blocked();
  Result<void> compare_subtrees();
  // Queues the stored path of a change that was made through a symlink or an alias.
  void enqueue_real_path(PathView path, Change change);
  bool is_large_loss() const;
  // Removes the copies of lost files, or begins, continues or ends a hold.
  Result<void> settle_loss();
  Result<void> set_hold(uint64_t lost_files);

  Round& round_;
  const TreePair& trees_;
  Pruner pruner_;
  std::vector<CopyTask> batch_;
  std::vector<Path> subtrees_;  // directories that are still to be compared
  ChangeSet blocked_;           // paths that wait for the removal of another entry
  uint64_t primary_files_ = 0;
  uint64_t files_on_both_sides_ = 0;
  bool has_unreadable_paths_ = false;
  bool has_uncopied_paths_ = false;  // which the backup lacks altogether
};

}  // namespace ragfs

// Round: the state that the Reconciler, Copier and Pruner share during one round of a Mirror. A round is one pass of
// work under a BackupLease: it either copies the queued changes, or compares both trees in full.
//
// Thread safety: that of each member. The methods belong to the round's own thread.
#pragma once

#include <utility>

#include "ragfs/mirror/attribute_table.h"
#include "ragfs/mirror/backup_lease.h"
#include "ragfs/mirror/change_set.h"
#include "ragfs/mirror/removal_log.h"
#include "ragfs/mirror/trash.h"
#include "ragfs/mirror/tree_pair.h"

namespace ragfs {

struct Round {
  const OwnershipRecord& record() const { return lease.record(); }

  // Call these around each batch of changes to the backup.
  Result<void> begin_batch() {
    trash.begin_batch();
    trees.source_names.forget();
    trees.target_names.forget();
    RAGFS_RETURN_IF_ERROR(lease.renew());
    return lease.raise_generation();
  }
  Result<void> end_batch() {
    if (!attributes.has_changes()) return {};
    RAGFS_RETURN_IF_ERROR(lease.renew());
    return attributes.save();
  }

  // Records that `path` has failed, so that it is retried after a pause. This round continues with the other paths.
  void note_failure(PathView path, Change change, const Error& error) {
    failed.add(path, change);
    unfinished.add(path, change);
    if (first_failure) first_failure = std::unexpected(error);
  }
  // Queues `path` for the mirror's next pass without a retry pause, because it has changed during this pass. The
  // records of removals and renames that overlap the path are not deleted until then.
  void repeat(PathView path, Change change) {
    unfinished.add(path, change);
    enqueue(path, change);
  }

  const TreePair& trees;
  BackupLease& lease;  // already acquired
  RemovalLog& removals;
  const Authority authority;
  const ChangeSink enqueue;
  AttributeTable attributes{trees.ctx, *trees.copies.raw};
  Trash trash{trees.ctx, *trees.copies.raw, attributes, trees.backup.options().trash_days,
              [this] { return lease.renew(); }};
  ChangeSet failed = {};
  ChangeSet unfinished = {};  // the paths that were passed to note_failure() or repeat()
  Result<void> first_failure = {};
};

}  // namespace ragfs

// CopyFolders: the trees from which a restore takes its copies. These are the backup's root and the trash's folders.
//
// A mirror may move copies from the backup's root to the trash during the restore. This class can therefore list the
// trash again, and knows which entries have *arrived*, that is, were moved to the trash after the restore began.
// Thread safety: the const methods may be called concurrently.
#pragma once

#include <cstdint>
#include <deque>
#include <set>
#include <unordered_set>
#include <vector>

#include "ragfs/fs/bulk_work.h"
#include "ragfs/mirror/attribute_table.h"
#include "ragfs/mirror/name_checker.h"
#include "ragfs/mirror/ownership_record.h"
#include "ragfs/mirror/restore.h"

namespace ragfs {

// One storage that may hold copies, with its attribute table and ownership record. It is the backup or the primary,
// which has a trash of its own if it was once a backup.
struct CopyStore {
  CopyStore(const Context& ctx, const StoredTree& stored)
      : tree(stored), attributes(ctx, *stored.raw), names(ctx, *stored.raw) {}

  const StoredTree& tree;
  AttributeTable attributes;
  mutable NameChecker names;
  OwnershipRecord record;         // as read at the start of the restore
  OwnershipRecord latest_record;  // as read last; a mirror may have claimed or released names since the start
};

// One tree of copies: the backup's root, or a folder of the trash.
struct CopyFolder {
  bool is_trash() const { return !root.view().is_root(); }

  const CopyStore* store;
  Path root;
};

// All methods that return a Result fail with the errors of the storage.
class CopyFolders {
 public:
  // Borrows `ctx`, `trees`, `root` and `options`. `root` is the path to restore.
  CopyFolders(const Context& ctx, const RestoreTrees& trees, PathView root, const RestoreOptions& options,
              Concurrency concurrency)
      : ctx_(ctx), trees_(trees), root_(root), options_(options), concurrency_(concurrency) {}

  // Reads the records, and lists the trash. Call this first.
  Result<void> open();

  // Returns the backup's root, which holds the current copies. The result is empty if there is no backup.
  std::vector<CopyFolder> current() const;
  // The folders of the trash that the options selected at the start, oldest first.
  const std::vector<CopyFolder>& initial_trash() const { return initial_trash_; }
  // Lists the trash again, and returns the folders that may hold entries to restore, newest first. These are the
  // selected folders, and those in which entries may have arrived. Call this after the walk of current().
  Result<std::vector<CopyFolder>> list_trash_again();

  // Whether a mirror has moved the copy of `path` into the trash folder `folder` since the restore began.
  bool has_arrived(const CopyFolder& folder, PathView path) const;
  // False for trash that is older than RestoreOptions::trash_since.
  bool is_selected(const CopyFolder& folder) const;
  // Whether the attribute table has shown a failed removal or overwrite. If its retry succeeds, the mirror moves the
  // copy from one trash folder to another.
  bool has_retries() const { return has_retries_; }
  // Whether an entry that vanishes from `folder` may have been moved to a folder that list_trash_again() returns.
  bool may_move(const CopyFolder& folder) const { return options_.uses_trash && (!folder.is_trash() || has_retries_); }

  // Whether the restore omits `path`, because the mirror did not write it.
  bool is_unrelated(const CopyFolder& folder, PathView path) const;
  // Call this for each listing of `folder`, before is_unrelated() is asked about its entries.
  Result<void> on_listing(const CopyFolder& folder, PathView dir, const std::vector<FileInfo>& entries);

  // Looks up the copy of `path` in `folder`. Fails with not_found also for an alias or a reserved path.
  Result<FileInfo> stat(const CopyFolder& folder, PathView path) const;
  // Returns the mode that the original of `copy` had.
  uint32_t mode_of(const CopyFolder& folder, PathView path, const FileInfo& copy) const;

 private:
  Result<void> add_store(const StoredTree& tree);
  // Returns all trash folders of the primary and the backup, oldest first.
  Result<std::vector<CopyFolder>> list_trash() const;
  Result<void> remember_entries(std::span<const CopyFolder> folders);
  // Returns the hashes of the stored paths at and below `root_`.
  Result<std::vector<uint64_t>> list_entries(const CopyFolder& folder) const;
  // Whether `path` has a current copy that differs from its `copy` in `folder`.
  bool has_other_version(const CopyFolder& folder, PathView path, const FileInfo& copy) const;

  const Context& ctx_;
  const RestoreTrees& trees_;
  const PathView root_;
  const RestoreOptions& options_;
  const Concurrency concurrency_;
  std::deque<CopyStore> stores_;  // the primary, and then the backup
  std::vector<CopyFolder> initial_trash_;
  // The trash folders that are assumed to get no more entries, because their batches had ended at the start.
  std::set<Path> complete_folders_;
  // The entries that the other trash folders had at the start, as hashes of their stored paths.
  std::unordered_set<uint64_t> initial_entries_;
  bool has_retries_ = false;
};

}  // namespace ragfs

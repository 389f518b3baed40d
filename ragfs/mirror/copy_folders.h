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

// One storage from which a restore may take copies, with its attribute table and ownership record. This is either the
// backup or the primary. The primary can hold copies because it still has a trash if it was once a backup.
struct CopyStore {
  CopyStore(const Context& ctx, const StoredTree& stored)
      : tree(stored), attributes(ctx, *stored.raw), names(ctx, *stored.raw) {}

  const StoredTree& tree;
  AttributeTable attributes;
  mutable NameChecker names;
  OwnershipRecord record;  // as read at the start of the restore
  // The ownership record as it was read most recently. A mirror may have changed it since the restore began.
  OwnershipRecord latest_record;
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

  // Reads the ownership records and attribute tables, and lists the trash. Call this before the other methods.
  Result<void> open();

  // Returns the backup's root, which holds the current copies. The result is empty if there is no backup.
  std::vector<CopyFolder> current() const;
  // The trash folders that existed when the restore began and that its options select, oldest first.
  const std::vector<CopyFolder>& initial_trash() const { return initial_trash_; }
  // Lists the trash again, and returns the folders that may hold entries to restore, newest first. These are the
  // folders that the options select, and those into which a mirror may have moved copies during the restore. Call this
  // after the backup's root has been traversed.
  Result<std::vector<CopyFolder>> list_trash_again();

  // Whether a mirror has moved the copy of `path` into the trash folder `folder` since the restore began.
  bool has_arrived(const CopyFolder& folder, PathView path) const;
  // Whether the restore's options include `folder`. They exclude trash folders older than RestoreOptions::trash_since.
  bool is_selected(const CopyFolder& folder) const;
  // Whether the attribute table has shown that a mirror failed to remove or overwrite a copy. If the mirror's retry
  // succeeds, it moves the saved copy from one trash folder to another, where the restore must look for it.
  bool has_retries() const { return has_retries_; }
  // Whether an entry that vanishes from `folder` may have been moved to a folder that list_trash_again() returns.
  bool may_move(const CopyFolder& folder) const { return options_.uses_trash && (!folder.is_trash() || has_retries_); }

  // Whether the restore omits `path`, because the mirror did not write it.
  bool is_unrelated(const CopyFolder& folder, PathView path) const;
  // Call this for each listing of `folder`, before calling is_unrelated() for the listed entries. It reads the
  // ownership record again if a running mirror may have just added one of those entries.
  Result<void> on_listing(const CopyFolder& folder, PathView dir, const std::vector<FileInfo>& entries);

  // Looks up the copy of `path` in `folder`. Also fails with not_found if `path` is reserved for RAGFS's own use, or if
  // the disk finds only an entry with another spelling.
  Result<FileInfo> stat(const CopyFolder& folder, PathView path) const;
  // Returns the permission bits to restore with `copy`: those that the mirror last saw on the primary's file.
  uint32_t mode_of(const CopyFolder& folder, PathView path, const FileInfo& copy) const;

 private:
  Result<void> add_store(const StoredTree& tree);
  // Returns all trash folders of the primary and the backup, oldest first.
  Result<std::vector<CopyFolder>> list_trash() const;
  Result<void> remember_entries(std::span<const CopyFolder> folders);
  // Lists the part of `folder` that is being restored (`root_` and below), and returns the hash of each stored path.
  Result<std::vector<uint64_t>> list_entries(const CopyFolder& folder) const;
  // Whether `path` has a current copy that differs from `copy`, its version in the trash folder `folder`.
  bool has_other_version(const CopyFolder& folder, PathView path, const FileInfo& copy) const;

  const Context& ctx_;
  const RestoreTrees& trees_;
  const PathView root_;
  const RestoreOptions& options_;
  const Concurrency concurrency_;
  std::deque<CopyStore> stores_;  // the primary, and then the backup
  std::vector<CopyFolder> initial_trash_;
  // The trash folders that are assumed to get no more entries, because the mirror had finished them before the restore.
  std::set<Path> complete_folders_;
  // The hashes of the paths that the newest trash folders (those not in `complete_folders_`) held when the restore
  // began. Any other path in such a folder was moved there during the restore.
  std::unordered_set<uint64_t> initial_entries_;
  bool has_retries_ = false;
};

}  // namespace ragfs

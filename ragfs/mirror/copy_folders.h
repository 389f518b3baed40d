// CopyFolders: the trees from which a restore takes its copies. These are the backup's root and the trash's folders.
//
// A mirror may move copies from the root to the trash during the restore. This class therefore lists the trash again on
// request, and knows which of its entries have arrived since the start.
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

// Storage that holds copies, with its records.
struct CopyStore {
  CopyStore(const Context& ctx, const StoredTree& stored)
      : tree(stored), attributes(ctx, *stored.raw), names(ctx, *stored.raw) {}

  const StoredTree& tree;
  AttributeTable attributes;
  mutable NameChecker names;
  OwnershipRecord record;         // at the start of the restore
  OwnershipRecord latest_record;  // a mirror may have added names since then, and given up others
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
  // Borrows the first four. `root` is the path to restore.
  CopyFolders(const Context& ctx, const RestoreTrees& trees, PathView root, const RestoreOptions& options,
              Concurrency concurrency)
      : ctx_(ctx), trees_(trees), root_(root), options_(options), concurrency_(concurrency) {}

  // Reads the records, and lists the trash. Call this first.
  Result<void> open();

  // The backup's root, unless there is no backup.
  std::vector<CopyFolder> current() const;
  // The folders of the trash that the options selected at the start, oldest first.
  const std::vector<CopyFolder>& initial_trash() const { return initial_trash_; }
  // Returns the folders that may have selected entries now, newest first. Call this after the walk of current().
  Result<std::vector<CopyFolder>> list_trash_again();

  // Whether a mirror has moved the entry to the trash since the start.
  bool has_arrived(const CopyFolder& folder, PathView path) const;
  // False for trash that is older than RestoreOptions::trash_since.
  bool is_selected(const CopyFolder& folder) const;
  // Whether a mirror may move entries within the trash, as it does when a retry succeeds.
  bool has_retries() const { return has_retries_; }
  // Whether an entry that vanishes from `folder` may be in the result of list_trash_again().
  bool may_move(const CopyFolder& folder) const { return options_.uses_trash && (!folder.is_trash() || has_retries_); }

  // Whether the restore omits `path`, because the mirror did not write it.
  bool is_unrelated(const CopyFolder& folder, PathView path) const;
  // Call this for each listing of `folder`, before is_unrelated() is asked about its entries.
  Result<void> on_listing(const CopyFolder& folder, PathView dir, const std::vector<FileInfo>& entries);

  // An alias and a reserved path count as not_found.
  Result<FileInfo> stat(const CopyFolder& folder, PathView path) const;
  // The mode of the original.
  uint32_t mode_of(const CopyFolder& folder, PathView path, const FileInfo& copy) const;

 private:
  Result<void> add_store(const StoredTree& tree);
  // Oldest first.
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
  std::set<Path> complete_folders_;               // of the trash; their batches had ended at the start
  std::unordered_set<uint64_t> initial_entries_;  // of the other folders, by the hash of the stored path
  bool has_retries_ = false;
};

}  // namespace ragfs

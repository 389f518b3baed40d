// TreePair: a primary and one opened backup, with the read-only lookups and comparisons that the mirror needs.
//
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/fs/tree_compare.h"
#include "ragfs/mirror/attribute_table.h"
#include "ragfs/mirror/backup_store.h"
#include "ragfs/mirror/name_checker.h"
#include "ragfs/mirror/ownership_record.h"
#include "ragfs/mirror/primary_store.h"

namespace ragfs {

struct MirrorCounters {
  std::atomic<uint64_t> copied{0};
  std::atomic<uint64_t> removed{0};
  std::atomic<uint64_t> steps{0};  // grows while a copy or a comparison makes progress
};

using FileSink = std::function<void(uint64_t bytes)>;

// The struct owns `copies` and `on_compared`. Its reference members are borrowed, and must outlive it.
struct TreePair {
  // Calls compare_trees() for `root`, but skips the paths that are never copied (PrimaryStore::is_excluded()).
  Result<void> compare(PathView root, CompareOptions options, const CompareVisitor& visit) const;
  Concurrency concurrency() const;
  // Whether the backup has a file at or below `root` that the mirror owns, according to `record`.
  Result<bool> has_copies(const OwnershipRecord& record, PathView root) const;
  // Returns whether the primary still has files below `dir`, although it lists `dir` as a file and only the backup has
  // a directory there. That is possible in an object store, where a file can hide a directory of the same name.
  Result<bool> hides_originals(PathView dir) const;
  // Whether every file that the mirror owns in the backup also exists in the primary, with the same contents. This
  // compares both trees.
  Result<bool> primary_has_all_copies(const OwnershipRecord& record) const;
  // Whether a restore of the copy would produce the permission bits that the primary's file has now. `item` must exist
  // in both trees.
  bool has_same_mode(const ComparedPath& item, const AttributeTable& attributes) const;
  // Like stat(), but returns nullopt if the path is missing, or if the disk finds only an entry with another spelling.
  // A path that contains a symlink is returned as FileKind::other.
  Result<std::optional<FileInfo>> find(const ComparedTree& tree, PathView path) const;
  // Calls find() in the primary. Symlinks, special files and paths that the primary cannot store count as missing.
  Result<std::optional<FileInfo>> find_original(PathView path) const;
  // Calls find() in the backup. A path that the backup cannot store counts as missing.
  Result<std::optional<FileInfo>> find_copy(PathView path) const;
  // Returns the entries that the backup's disk may confuse with the name `alias`, such as "Notes" for "notes". There is
  // usually one. There is none if the entry was removed, and only the kernel's cache still finds it.
  Result<std::vector<FileInfo>> copies_reached_by(PathView alias) const;

  const Context& ctx;
  const PrimaryStore& primary;
  BackupStore& backup;
  MirrorCounters& counters;
  const StoredTree copies;
  const FileSink on_compared = {};  // optional; receives the size of each of the primary's files in a comparison
  const ComparedTree source{primary.files(), backup.digests(), "primary"};
  const ComparedTree target{*copies.plain, backup.digests(), "backup"};
  mutable NameChecker source_names{ctx, *primary.tree().raw};
  mutable NameChecker target_names{ctx, *copies.raw};
};

}  // namespace ragfs

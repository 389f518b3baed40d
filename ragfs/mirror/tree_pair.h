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

// Borrows everything but `copies` and `on_compared`.
struct TreePair {
  // Calls compare_trees() for `root`, but skips the paths that are never copied (PrimaryStore::is_excluded()).
  Result<void> compare(PathView root, CompareOptions options, const CompareVisitor& visit) const;
  Concurrency concurrency() const;
  // Whether the backup has an owned file at or below `root`.
  Result<bool> has_copies(const OwnershipRecord& record, PathView root) const;
  // `dir` is a file in the primary and a directory in the backup. Returns whether the primary still has originals below
  // `dir`. That is possible in an object store, where a file can hide a directory of the same name from listings.
  Result<bool> hides_originals(PathView dir) const;
  // Whether the primary has every owned file of the backup, with the same contents. Compares both trees.
  Result<bool> primary_has_all_copies(const OwnershipRecord& record) const;
  // Whether a restore of the copy would produce the mode that the original has now. `item` must exist on both sides.
  bool has_same_mode(const ComparedPath& item, const AttributeTable& attributes) const;
  // Like stat(), but returns nullopt for a missing path or an alias, and FileKind::other for a path with a symlink.
  Result<std::optional<FileInfo>> find(const ComparedTree& tree, PathView path) const;
  // Calls find() in the primary. Symlinks, special files and paths that the primary cannot store count as missing.
  Result<std::optional<FileInfo>> find_original(PathView path) const;
  // Calls find() in the backup. A path that the backup cannot store counts as missing.
  Result<std::optional<FileInfo>> find_copy(PathView path) const;
  // Returns the listed entries of the backup that a lookup of `alias` may reach (see name_checker.h). There is usually
  // one, and none if only the kernel's cache still has the alias.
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

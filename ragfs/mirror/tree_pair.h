// TreePair: the files of a primary and of one opened backup, and the read-only questions that the mirror asks of them.
//
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/fs/tree_compare.h"
#include "ragfs/mirror/backup_store.h"
#include "ragfs/mirror/primary_store.h"

namespace ragfs {

struct MirrorCounters {
  std::atomic<uint64_t> copied{0};
  std::atomic<uint64_t> removed{0};
  std::atomic<uint64_t> steps{0};  // grows while a copy or a comparison makes progress
};

// Borrows everything but `backup_files`.
struct TreePair {
  // compare_trees() without the excluded paths.
  Result<void> compare(PathView root, bool read_all, const CompareVisitor& visit) const;
  // Whether the backup has an owned file at or below `root`.
  Result<bool> has_copies(const OwnershipRecord& record, PathView root) const;
  // Whether the primary seems to have lost all its files, even if a few were written since. Lists both trees.
  Result<bool> was_primary_emptied(const OwnershipRecord& record) const;
  // Like stat(), but returns nullopt for a missing path, and FileKind::other for one that contains a symlink.
  Result<std::optional<FileInfo>> find(const ComparedTree& tree, PathView path) const;

  const Context& ctx;
  const PrimaryStore& primary;
  BackupStore& backup;
  MirrorCounters& counters;
  const std::shared_ptr<FileSystem> backup_files;
  const ComparedTree source{primary.files(), backup.digests(), "primary"};
  const ComparedTree target{*backup_files, backup.digests(), "backup"};
};

}  // namespace ragfs

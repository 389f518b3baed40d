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
  // Whether `root` is or contains a file that is not excluded.
  Result<bool> has_files(const ComparedTree& tree, PathView root) const;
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

// PathLockFileSystem: takes the user-visible path lock around every mutation, and forwards everything else.
//
// create, write, truncate, touch, remove, copy (target), compare_and_*: exact; write_many, copy_many (targets): all at
// once. remove_all: subtree. rename: a directory takes its subtree and the exact target, a file both exact; replace
// both exact. mkdir, chmod, ensure_parent_dirs and reads take none. A call with disable_auto_pathlock takes none; a
// call with a lease must be covered by it. Lock files themselves and the configured prefixes (queues, server info) are
// left alone. Not for: coherence of the cache (its mutation lock is taken below, always). Thread-safety: all methods
// may be called from any thread.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/locks/path_locks.h"

namespace ragfs {

struct AutoLockConfig {
  int64_t timeout_ms = 0;  // how long a mutation waits for its lock; 0 = fails at once
  std::vector<std::string> skip_prefixes = {"/queue", "/serverinfo"};  // normalised paths that are never locked
};

class PathLockFileSystem final : public FileSystemWrapper {
 public:
  PathLockFileSystem(std::shared_ptr<FileSystem> inner, std::shared_ptr<PathLocks> locks, AutoLockConfig config = {});

  PathLocks& locks() { return *locks_; }

  // Mutations: besides the errors of the file system below, lock_conflict `lock acquire timed out after Nms` and
  // internal `lock lease error: ...`.
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

 private:
  // The lock of one mutation; empty where none is needed.
  Result<PathLockTable::Held> lock(const Context& ctx, std::vector<PathLockRequest> requests);
  Result<PathLockTable::Held> lock_exact(const Context& ctx, PathView path) {
    return lock(ctx, {{path, PathLockKind::exact}});
  }
  bool skips(PathView path) const;

  const std::shared_ptr<PathLocks> locks_;
  const AutoLockConfig config_;
};

}  // namespace ragfs

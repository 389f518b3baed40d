// PathLockFileSystem: takes the user-visible path lock around each mutation.
//
// remove_all and the rename of a directory lock the subtree. Other mutations lock their exact paths; a copy locks only
// its target. mkdir, chmod, ensure_parent_dirs and reads take no lock, nor do calls with ctx.bypass.auto_pathlock. A
// call with ctx.lease_ref takes no lock either, but fails unless that lock set covers its paths. automatic_locks.h
// has the paths that are never locked.
//
// With pathlock.provider `filesystem`, each lock is also a lock file in the backend, so that other processes see it
// (manager/lock_names.h). Locking can then fail because of the path, for example if its parent directory is missing.
// A batch takes all its locks together. After such a failure it locks and runs its items one at a time, so that one
// invalid path does not fail the other items.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/locks/foreign_locks.h"
#include "ragfs/locks/path_locks.h"

namespace ragfs {

class PathLockFileSystem final : public FileSystemWrapper {
 public:
  // `timeout_ms` is the maximum wait for a lock; 0 = a single attempt. `foreign` may be nullptr.
  PathLockFileSystem(std::shared_ptr<MountTable> table, std::shared_ptr<PathLocks> locks, int64_t timeout_ms = 0,
                     std::shared_ptr<ForeignLocks> foreign = nullptr);

  // The following mutations return the errors of the inner file system, and also those of taking, checking or
  // releasing their path locks (PathLocks::hold(), PathLocks::check_covers() and unreleased_lock.h).
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options = {}) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

 private:
  // The locks of one mutation.
  struct Guard {
    struct Foreign {
      ForeignTree tree;
      PathLocks::Guard guard;
    };
    // As LockManager::Hold::bound().
    const Context& bound(const Context& ctx) {
      return (foreign.empty() ? own : foreign.front().guard).granted.bound(ctx);
    }
    // Returns the tree of another program in which `path` is locked, or nullptr.
    const ForeignTree* tree_of(PathView path) const;
    // Releases the locks after a mutation, and returns its result together with their error (unreleased_lock.h).
    template <typename R>
    R finish(R result);
    std::vector<Result<WriteResult>> finish(std::vector<Result<WriteResult>> results);
    Result<void> release();

    PathLocks::Guard own;
    std::vector<Foreign> foreign = {};
  };

  // A copy creates the parents of its target, so its lock files get their missing parent directories too.
  enum class Purpose : uint8_t { change, copy, removal };

  // Acquires the locks of one mutation. Returns an empty Guard if no lock is needed.
  Result<Guard> lock(const Context& ctx, std::vector<PathLockRequest> requests, Purpose purpose = Purpose::change);
  Result<Guard> lock_exact(const Context& ctx, PathView path, Purpose purpose = Purpose::change) {
    return lock(ctx, {{path, PathLockKind::exact}}, purpose);
  }
  // The part of lock() that uses this instance's own PathLocks.
  Result<PathLocks::Guard> lock_own(const Context& ctx, std::span<const PathLockRequest> requests, bool make_parents);
  Result<Guard> lock_with_foreign(const Context& ctx, std::span<const PathLockRequest> requests, Purpose purpose);
  // Removes `path`, which `guard` has locked.
  FlaggedResult<void> remove_locked(const Context& ctx, Guard& guard, PathView path, bool recursive,
                                    const VersionCondition& condition);
  // The part of rename() that runs while `guard` holds its locks. `kind` is that of the lock of `from`.
  FlaggedResult<void> rename_locked(const Context& ctx, Guard& guard, PathView from, PathView to, PathLockKind kind,
                                    const VersionCondition& condition);
  // Whether any of these locks is, or may be, a lock file.
  bool has_lock_file(const Context& ctx, std::span<const PathLockRequest> requests) const;
  // Takes the locks with PathLocks::hold() when they are kept in lock files, those of `tree` if it is set. First
  // rejects a path whose parent leads out of the caller's root directory (ctx.root) through a symlink. If a parent is
  // missing or is a file, the error names the caller's path instead of the lock file.
  Result<PathLocks::Guard> hold_lock_files(const Context& ctx, std::span<const PathLockRequest> requests,
                                           bool make_parents, const ForeignTree* tree = nullptr);

  const std::shared_ptr<MountTable> table_;  // the same object as inner_
  const std::shared_ptr<PathLocks> locks_;
  const int64_t timeout_ms_;
  const std::shared_ptr<ForeignLocks> foreign_;  // may be nullptr
};

}  // namespace ragfs

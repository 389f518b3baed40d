// WritePath: the mutations of one cached mount.
//
// Each method plans the locks and invalidations of its operation. Write::run() in write_path.cc then performs the steps
// that all of them share. Mutations are appended to the invalidation log even if the mount's cache is off, because
// another mount or process may cache the same backend.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "ragfs/cache/cache_core.h"
#include "ragfs/cache/coherence/mutation.h"
#include "ragfs/cache/known_lock_files.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/read/known_directories.h"

namespace ragfs {

class Prefetcher;

class WritePath {
 public:
  // `prefetcher` may be nullptr.
  WritePath(MountCacheState& mount, CacheCore& core, KnownDirectories& directories, KnownLockFiles& lock_files,
            Prefetcher* prefetcher)
      : mount_(mount),
        backend_(mount.backend()),
        core_(core),
        directories_(directories),
        lock_files_(lock_files),
        prefetcher_(prefetcher) {}

  // The following methods behave like the FileSystem methods of the same names. They can also fail with the errors of
  // the class Mutation (mutation.h).
  FlaggedResult<void> create(const Context& ctx, PathView path);
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints);
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode);
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition);
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition);
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options);
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options);
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition);
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition);
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size, const VersionCondition& condition);
  FlaggedResult<void> touch(const Context& ctx, PathView path);
  FlaggedResult<void> set_mtime(const Context& ctx, PathView path, int64_t mtime_ns);
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode);
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, const VersionCondition& condition);
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to);
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to);

  // write_many() and copy_many() run all items as one mutation. The paths must be distinct. The copies must be able to
  // run in any order; see are_independent() in file_system.h.
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items);
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items);
  // Likewise one mutation. It passes on the not_supported of Backend::remove_many().
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths);

  // Invalidates everything at and below `path` without changing the backend.
  Result<void> invalidate(const Context& ctx, PathView path);

 private:
  // A path that a backend call changes.
  struct Change {
    PathView path;
    std::optional<std::string_view> content = {};  // the new content, if the call writes the whole file
    bool is_mkdir = false;
  };
  class Write;

  MutationPlan new_plan() const { return MutationPlan(*mount_.identity(), backend_.traits()); }
  // A plan lists the paths that a mutation locks and the entries that it "affects", that is, invalidates.
  MutationPlan plan_file(PathView target) const;  // for an operation that creates or changes a file
  MutationPlan plan_path(PathView target) const;  // also invalidates the listing of `target`, which may be a directory
  MutationPlan plan_creation(PathView target) const;  // like plan_path(), for an operation that removes nothing
  MutationPlan plan_subtree(PathView path) const;     // locks and invalidates everything at and below the path
  // Adds one copy to `plan`. The source gets a shared lock, and its entry stays valid.
  static void plan_copy(PathView source, PathView target, MutationPlan& plan);

  // Returns the content to cache after a whole-file write, or nullopt if it may not be cached.
  std::optional<NewValue> value_to_store(const Context& ctx, const Change& change, const WriteResult& written) const;
  // Call this if the backend has reported `path` as aliased (ResultFlags::aliased), for example because of a symlink.
  // Returns the directory of this mount that contains the real location of the change, which the plan did not cover.
  Path real_directory(const Context& ctx, PathView path) const;
  // True if the last component of `path` is or may be a symlink. `real_parent` is its parent with symlinks resolved.
  bool ends_in_symlink(const Context& ctx, PathView path, PathView real_parent) const;

  MountCacheState& mount_;
  FileSystem& backend_;
  CacheCore& core_;
  KnownDirectories& directories_;
  KnownLockFiles& lock_files_;
  Prefetcher* const prefetcher_;
};

}  // namespace ragfs

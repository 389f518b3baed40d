// MountTable: combines several file systems into one tree, and routes each call to the mount that contains its path.
//
// Mounts may nest; the longest matching mount path wins. Listings are sorted and omit internal names such as lock
// files. As in upstream RAGFS, mount points do not appear in the listings of their parents, and a path outside all
// mounts fails with mount_point_not_found; AgfsView changes both. A backend's errors name the path relative to its
// mount.
// Thread safety: all methods may be called from any thread. Routing takes no global lock and makes no system call. A
// call that is running during an unmount completes on the file system that it started on.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/striped_snapshot.h"

namespace ragfs {

class StatsFileSystem;

struct Mount {
  Path path;
  std::shared_ptr<FileSystem> file_system;
  int64_t mounted_at_ns = 0;  // wall clock
  // The same object as `file_system` if that counts its calls, as it does in the table of an Instance; otherwise
  // nullptr.
  StatsFileSystem* counted = nullptr;
};

class MountTable final : public FileSystem {
 public:
  static constexpr size_t kMaxMounts = 4096;

  MountTable();
  ~MountTable() override;

  // Errors: mount_point_exists (of concurrent calls with the same path, exactly one succeeds); full (kMaxMounts).
  Result<void> mount(PathView path, std::shared_ptr<FileSystem> file_system);
  // The same, and also sets Mount::counted.
  Result<void> mount(PathView path, std::shared_ptr<StatsFileSystem> file_system);
  // Returns the removed file system, which running calls may still be using. Errors: mount_point_not_found.
  Result<std::shared_ptr<FileSystem>> unmount(PathView path);
  // Returns all mounts, sorted by path.
  std::vector<Mount> mounts() const;
  // Returns the mounts strictly below `path`, sorted by path.
  std::vector<Mount> mounts_below(PathView path) const;
  // Returns the mount that contains `path`. Errors: mount_point_not_found.
  Result<Mount> mount_of(PathView path) const;

  const FileSystemTraits& traits() const override;
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  // For remove() and remove_all(), a not_found error names the full path.
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override;
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override;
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
  FlaggedResult<void> set_mtime(const Context& ctx, PathView path, int64_t mtime_ns) override;
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  Result<void> sync(const Context& ctx, PathView path) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  // Sorted.
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path,
                                                  const ReadDirOptions& options = {}) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path,
                                                    const ReadDirOptions& options) override;
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override;
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override;
  Result<bool> exists(const Context& ctx, PathView path) override;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  Result<Path> resolve(const Context& ctx, PathView path) override;
  // rename() and replace() fail with invalid_operation across mounts.
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  // Within a mount, the backend makes the copy. Across mounts, the content is read and then written.
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

 private:
  Result<void> add(Mount added);

  class Table;

  // Calls `operation(mount, relative path)` for the mount that contains `path`.
  template <typename Operation>
  auto dispatch(PathView path, const Operation& operation) const;
  // Groups `items` by mount and calls `batch_call` once per mount, with relative paths. Returns the results in the
  // order of `items`.
  template <typename R, typename Item>
  std::vector<R> dispatch_batch(const Context& ctx, std::span<const Item> items,
                                std::vector<R> (FileSystem::*batch_call)(const Context&, std::span<const Item>)) const;
  // Calls `operation(file system, relative from, relative to)` if both paths are in the same mount. `verb` names the
  // operation in the error otherwise.
  template <typename Operation>
  FlaggedResult<void> dispatch_same_mount(PathView from, PathView to, std::string_view verb,
                                          const Operation& operation) const;

  Mutex mutex_;  // serializes mount() and unmount()
  StripedSnapshot<Table> table_;
};

}  // namespace ragfs

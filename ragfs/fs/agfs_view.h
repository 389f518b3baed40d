// AgfsView: presents the mount table as AGFS servers do, as one connected tree.
//
// "/" and every ancestor of a mount point exist as (virtual) directories, and mount points appear in the listings of
// their parents. All other calls are forwarded unchanged. The HTTP server and the CLI use this view. The Python module
// does not, because its callers rely on mount_point_not_found.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <span>
#include <vector>

#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/mount_table.h"

namespace ragfs {

class AgfsView final : public FileSystemWrapper {
 public:
  // `top` is the outermost layer around `mounts`.
  AgfsView(std::shared_ptr<FileSystem> top, std::shared_ptr<const MountTable> mounts);

  // Adds the child mount points and virtual directories, which replace entries of the same name.
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  // Names the root of a mount after its mount point instead of "/".
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  // tree() and glob() walk this view if there are mounts below `path`, and are forwarded otherwise.
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  // Searches the mount that contains `path` and, if the search is recursive, each mount below it.
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

  // These two give no answer if there are mounts below `path`.
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path,
                                                    const ReadDirOptions& options) override;
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override;

  // Not forwarded: the inner file system does not know the directories that lead to mounts.
  Result<bool> exists(const Context& ctx, PathView path) override { return FileSystem::exists(ctx, path); }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return FileSystem::try_tree(ctx, path, options, sink);
  }

 private:
  const std::shared_ptr<const MountTable> mounts_;
};

}  // namespace ragfs

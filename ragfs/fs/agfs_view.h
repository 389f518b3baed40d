// AgfsView: the tree of mounts as AGFS servers show it.
//
// "/" and every ancestor of a mount exist as directories, and mounts appear in the listings of their parents.
// Everything else goes to the layers below unchanged. For the HTTP server, the FUSE mount and the CLI. Not for the
// Python binding, whose callers rely on mount_point_not_found. Thread-safety: all methods may be called from any
// thread.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/mount_table.h"

namespace ragfs {

class AgfsView final : public FileSystemWrapper {
 public:
  // `top` is the outermost layer around `mounts`.
  AgfsView(std::shared_ptr<FileSystem> top, std::shared_ptr<const MountTable> mounts);

  // With the mounts directly below, each once.
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  // A mount root has the name of its mount path.
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  // Over a path with mounts below it tree and glob walk this view; else the layers below answer.
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

  // Not forwarded: the inner file system does not know the directories that lead to mounts.
  Result<bool> exists(const Context& ctx, PathView path) override { return FileSystem::exists(ctx, path); }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return FileSystem::try_tree(ctx, path, options, sink);
  }

 private:
  // What of the mounts lies below a path.
  struct Below {
    bool any = false;
    int64_t oldest_ns = 0;
    std::vector<std::string> children;  // names of mounts directly below, and of directories that lead to deeper ones
  };
  Below below(PathView path) const;
  // True for a directory that exists only because a mount is below it.
  bool is_virtual(const Error& error, const Below& below) const;

  const std::shared_ptr<const MountTable> mounts_;
};

}  // namespace ragfs

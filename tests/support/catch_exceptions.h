// catching_exceptions(): puts a test's FileSystem below a BackendFileSystem, so that its hooks may throw.
// Thread safety: that of the wrapped file system.
#pragma once

#include <memory>
#include <utility>

#include "ragfs/fs/backend_file_system.h"

namespace ragfs {

// Its stat() reports no versions.
class FileSystemBackend final : public Backend {
 public:
  explicit FileSystemBackend(std::shared_ptr<FileSystem> fs) : Backend(fs->traits()), fs_(std::move(fs)) {}

  Result<FileStatus> stat(const Context& ctx, PathView path) override {
    const Result<FileInfo> info = fs_->stat(ctx, path);
    if (!info) return std::unexpected(info.error());
    return FileStatus{*info};
  }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    return fs_->read_dir(ctx, path, options);
  }
  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override {
    return fs_->read_range(ctx, path, range);
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override {
    return fs_->write(ctx, path, data, offset, flag, options);
  }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override {
    return fs_->mkdir(ctx, path, mode, hints);
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return fs_->remove(ctx, path, condition);
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                             const VersionCondition& condition = {}) override {
    return allowed == RenameSource::file ? fs_->replace(ctx, from, to) : fs_->rename(ctx, from, to, condition);
  }
  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& condition = {}) override {
    if (!replacement) return fs_->compare_and_remove(ctx, path, expected, condition);
    return fs_->compare_and_write(ctx, path, expected, *replacement, condition);
  }
  Result<Path> resolve(const Context& ctx, PathView path) override { return fs_->resolve(ctx, path); }

 private:
  const std::shared_ptr<FileSystem> fs_;
};

inline std::shared_ptr<FileSystem> catching_exceptions(std::shared_ptr<FileSystem> fs) {
  return std::make_shared<BackendFileSystem>(std::make_shared<FileSystemBackend>(std::move(fs)));
}

}  // namespace ragfs

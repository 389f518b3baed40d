// DirectoryView: presents one directory of a file system as the root, for `ragfs-stress --mount` on shared storage.
//
// open() creates the directory, which outlives the view. The view is not a security boundary: symlinks may lead out.
// It is not a FileSystemWrapper because every path must be translated, so no call can be forwarded unchanged. Batches
// and walks use FileSystem's defaults.
// Thread safety: that of the underlying file system.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs::stress {

class DirectoryView final : public FileSystem {
 public:
  // Creates `directory` if it does not exist. Errors: those of mkdir(), except already_exists.
  static Result<std::unique_ptr<DirectoryView>> open(std::shared_ptr<FileSystem> inner, const Path& directory);

  const FileSystemTraits& traits() const override { return traits_; }
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  Result<void> sync(const Context& ctx, PathView path) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  bool proves_content(std::string_view version, std::string_view data) const override {
    return inner_->proves_content(version, data);
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;

 private:
  DirectoryView(std::shared_ptr<FileSystem> inner, const Path& directory);
  // Invokes `call` with the corresponding path in `inner_`. Errors: invalid_path if that path is too long.
  template <typename Call>
  auto translate(PathView path, const Call& call) const -> decltype(call(path));
  template <typename Call>
  auto translate(PathView from, PathView to, const Call& call) const -> decltype(call(from, to));

  const std::shared_ptr<FileSystem> inner_;
  const Path directory_;
  FileSystemTraits traits_;
};

}  // namespace ragfs::stress

// FileSystemWrapper: base class of file systems that add behaviour to another one. Forwards every call unchanged.
//
// Batch and compound calls (read_many, copy, grep, ...) are forwarded too, so they do not pass through a subclass's
// read() or write(). A subclass that transforms or intercepts those must also override the calls built on them. Such an
// override can call FileSystem's default implementation, which uses the subclass's own methods.
// Thread safety: that of the inner file system.
#pragma once

#include <memory>
#include <utility>

#include "ragfs/file_system.h"

namespace ragfs {

class FileSystemWrapper : public FileSystem {
 public:
  explicit FileSystemWrapper(std::shared_ptr<FileSystem> inner) : inner_(std::move(inner)) {}

  FileSystem& inner() const { return *inner_; }

  const FileSystemTraits& traits() const override { return inner_->traits(); }
  FlaggedResult<void> create(const Context& ctx, PathView path) override { return inner_->create(ctx, path); }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override {
    return inner_->mkdir(ctx, path, mode);
  }
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    return inner_->ensure_parent_dirs(ctx, path, mode);
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path) override { return inner_->remove(ctx, path); }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override { return inner_->remove_all(ctx, path); }
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    return inner_->read(ctx, path, offset, size);
  }
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override { return inner_->try_read(ctx, path); }
  Result<FileContent> read_file(const Context& ctx, PathView path) override { return inner_->read_file(ctx, path); }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override {
    return inner_->write(ctx, path, data, offset, flag);
  }
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag) override {
    return inner_->write_from(ctx, path, source, flag);
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override {
    return inner_->compare_and_write(ctx, path, expected, replacement);
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override {
    return inner_->compare_and_remove(ctx, path, expected);
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override {
    return inner_->truncate(ctx, path, size);
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override { return inner_->touch(ctx, path); }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return inner_->chmod(ctx, path, mode);
  }
  Result<void> sync(const Context& ctx, PathView path) override { return inner_->sync(ctx, path); }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override {
    return inner_->read_dir(ctx, path);
  }
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path) override {
    return inner_->read_internal_dir(ctx, path);
  }
  Result<FileInfo> stat(const Context& ctx, PathView path) override { return inner_->stat(ctx, path); }
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path, size_t max_entries) override {
    return inner_->try_read_dir(ctx, path, max_entries);
  }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override { return inner_->try_stat(ctx, path); }
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override {
    return inner_->try_not_found(ctx, path, call);
  }
  Result<bool> exists(const Context& ctx, PathView path) override { return inner_->exists(ctx, path); }
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    return inner_->read_many(ctx, paths);
  }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override {
    return inner_->stat_many(ctx, paths);
  }
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override {
    return inner_->read_dir_many(ctx, paths);
  }
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               size_t max_requests) override {
    return inner_->read_dirs_below(ctx, path, max_requests);
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    return inner_->write_many(ctx, items);
  }
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override { return inner_->version(ctx, path); }
  bool proves_content(std::string_view version, std::string_view data) const override {
    return inner_->proves_content(version, data);
  }
  Result<Path> resolve(const Context& ctx, PathView path) override { return inner_->resolve(ctx, path); }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override {
    return inner_->rename(ctx, from, to);
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    return inner_->replace(ctx, from, to);
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return inner_->copy(ctx, from, to);
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    return inner_->copy_many(ctx, items);
  }
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override {
    return inner_->tree(ctx, path, options);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return inner_->try_tree(ctx, path, options, sink);
  }
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override {
    return inner_->glob(ctx, path, pattern, options);
  }
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override {
    return inner_->grep(ctx, path, options, sink);
  }

 protected:
  const std::shared_ptr<FileSystem> inner_;
};

}  // namespace ragfs

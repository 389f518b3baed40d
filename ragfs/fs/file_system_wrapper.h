// Base classes of file systems that add behaviour to another one. They forward every call unchanged. To change a few
// calls, derive from FileSystemWrapper and override them. To run the same code around all calls, derive from
// ForwardingFileSystem and replace its hooks.
//
// Batch and compound calls (read_many, copy, grep, ...) are forwarded too, so they do not pass through a subclass's
// read() or write(). A subclass that transforms or intercepts those must also override the calls built on them. Such an
// override can call FileSystem's default implementation, which uses the subclass's own methods.
// Thread safety: that of the inner file system.
#pragma once

#include <memory>
#include <utility>

#include "ragfs/file_system.h"
#include "ragfs/fs/operation_stats.h"

namespace ragfs {

constexpr Operation operation_of(ReadCall call) {
  if (call == ReadCall::read) return Operation::read;
  if (call == ReadCall::stat) return Operation::stat;
  return call == ReadCall::read_dir ? Operation::read_dir : Operation::tree;
}

constexpr bool is_mutation(Operation operation) {
  switch (operation) {
    case Operation::read:
    case Operation::read_dir:
    case Operation::read_internal_dir:
    case Operation::read_dirs_below:
    case Operation::stat:
    case Operation::exists:
    case Operation::version:
    case Operation::resolve:
    case Operation::tree:
    case Operation::glob:
    case Operation::grep:
    case Operation::sync: return false;
    default: return true;
  }
}

template <typename Derived>
class ForwardingFileSystem : public FileSystem {
 public:
  FileSystem& inner() const { return *inner_; }

  const FileSystemTraits& traits() const override { return inner_->traits(); }
  FlaggedResult<void> create(const Context& ctx, PathView path) override {
    return self().forward(Operation::create, ctx, [&](FileSystem& fs) { return fs.create(ctx, path); });
  }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override {
    return self().forward(Operation::mkdir, ctx, [&](FileSystem& fs) { return fs.mkdir(ctx, path, mode, hints); });
  }
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    return self().forward(Operation::ensure_parent_dirs, ctx,
                          [&](FileSystem& fs) { return fs.ensure_parent_dirs(ctx, path, mode); });
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return self().forward(Operation::remove, ctx, [&](FileSystem& fs) { return fs.remove(ctx, path, condition); });
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return self().forward(Operation::remove_all, ctx,
                          [&](FileSystem& fs) { return fs.remove_all(ctx, path, condition); });
  }
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    return self().forward(Operation::read, ctx, [&](FileSystem& fs) { return fs.read(ctx, path, offset, size); });
  }
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override {
    return self().try_forward(Operation::read, [&](FileSystem& fs) { return fs.try_read(ctx, path); });
  }
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override {
    return self().forward(Operation::read, ctx, [&](FileSystem& fs) { return fs.read_range(ctx, path, range); });
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override {
    return self().forward(Operation::write, ctx,
                          [&](FileSystem& fs) { return fs.write(ctx, path, data, offset, flag, options); });
  }
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options = {}) override {
    return self().forward(Operation::write, ctx,
                          [&](FileSystem& fs) { return fs.write_from(ctx, path, source, flag, options); });
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override {
    return self().forward(Operation::compare_and_write, ctx, [&](FileSystem& fs) {
      return fs.compare_and_write(ctx, path, expected, replacement, condition);
    });
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override {
    return self().forward(Operation::compare_and_remove, ctx,
                          [&](FileSystem& fs) { return fs.compare_and_remove(ctx, path, expected, condition); });
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override {
    return self().forward(Operation::truncate, ctx,
                          [&](FileSystem& fs) { return fs.truncate(ctx, path, size, condition); });
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override {
    return self().forward(Operation::touch, ctx, [&](FileSystem& fs) { return fs.touch(ctx, path); });
  }
  FlaggedResult<void> set_mtime(const Context& ctx, PathView path, int64_t mtime_ns) override {
    return self().forward(Operation::touch, ctx, [&](FileSystem& fs) { return fs.set_mtime(ctx, path, mtime_ns); });
  }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return self().forward(Operation::chmod, ctx, [&](FileSystem& fs) { return fs.chmod(ctx, path, mode); });
  }
  Result<void> sync(const Context& ctx, PathView path) override {
    return self().forward(Operation::sync, ctx, [&](FileSystem& fs) { return fs.sync(ctx, path); });
  }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    return self().forward(Operation::read_dir, ctx, [&](FileSystem& fs) { return fs.read_dir(ctx, path, options); });
  }
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path,
                                                  const ReadDirOptions& options = {}) override {
    return self().forward(Operation::read_internal_dir, ctx,
                          [&](FileSystem& fs) { return fs.read_internal_dir(ctx, path, options); });
  }
  Result<FileInfo> stat(const Context& ctx, PathView path) override {
    return self().forward(Operation::stat, ctx, [&](FileSystem& fs) { return fs.stat(ctx, path); });
  }
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path,
                                                    const ReadDirOptions& options) override {
    return self().try_forward(Operation::read_dir, [&](FileSystem& fs) { return fs.try_read_dir(ctx, path, options); });
  }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override {
    return self().try_forward(Operation::stat, [&](FileSystem& fs) { return fs.try_stat(ctx, path); });
  }
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override {
    return self().try_forward(operation_of(call), [&](FileSystem& fs) { return fs.try_not_found(ctx, path, call); });
  }
  Result<bool> exists(const Context& ctx, PathView path) override {
    return self().forward(Operation::exists, ctx, [&](FileSystem& fs) { return fs.exists(ctx, path); });
  }
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    return self().forward_batch(Operation::read, ctx, paths.size(),
                                [&](FileSystem& fs) { return fs.read_many(ctx, paths); });
  }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override {
    return self().forward_batch(Operation::stat, ctx, paths.size(),
                                [&](FileSystem& fs) { return fs.stat_many(ctx, paths); });
  }
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override {
    return self().forward_batch(Operation::read_dir, ctx, paths.size(),
                                [&](FileSystem& fs) { return fs.read_dir_many(ctx, paths); });
  }
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) override {
    return self().forward(Operation::read_dirs_below, ctx,
                          [&](FileSystem& fs) { return fs.read_dirs_below(ctx, path, range); });
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    return self().forward_batch(Operation::write, ctx, items.size(),
                                [&](FileSystem& fs) { return fs.write_many(ctx, items); });
  }
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override {
    return self().forward_batch(Operation::remove, ctx, paths.size(),
                                [&](FileSystem& fs) { return fs.remove_many(ctx, paths); });
  }
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override {
    return self().forward(Operation::version, ctx, [&](FileSystem& fs) { return fs.version(ctx, path); });
  }
  bool proves_content(std::string_view version, std::string_view data) const override {
    return inner_->proves_content(version, data);
  }
  Result<Path> resolve(const Context& ctx, PathView path) override {
    return self().forward(Operation::resolve, ctx, [&](FileSystem& fs) { return fs.resolve(ctx, path); });
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override {
    return self().forward(Operation::rename, ctx, [&](FileSystem& fs) { return fs.rename(ctx, from, to, condition); });
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    return self().forward(Operation::replace, ctx, [&](FileSystem& fs) { return fs.replace(ctx, from, to); });
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return self().forward(Operation::copy, ctx, [&](FileSystem& fs) { return fs.copy(ctx, from, to); });
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    return self().forward_batch(Operation::copy, ctx, items.size(),
                                [&](FileSystem& fs) { return fs.copy_many(ctx, items); });
  }
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override {
    return self().forward(Operation::tree, ctx, [&](FileSystem& fs) { return fs.tree(ctx, path, options); });
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return self().try_forward(Operation::tree, [&](FileSystem& fs) { return fs.try_tree(ctx, path, options, sink); });
  }
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override {
    return self().forward(Operation::glob, ctx, [&](FileSystem& fs) { return fs.glob(ctx, path, pattern, options); });
  }
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override {
    return self().forward(Operation::grep, ctx, [&](FileSystem& fs) { return fs.grep(ctx, path, options, sink); });
  }

 protected:
  // The hooks. `call(fs)` makes the call on `fs`. They are bound at compile time, because cache hits pass through them.
  auto forward(Operation, const Context&, const auto& call) { return call(*inner_); }
  auto forward_batch(Operation operation, const Context& ctx, size_t /*count*/, const auto& call) {
    return self().forward(operation, ctx, call);
  }
  // For the try_*() methods: must not block. A value-initialized result declines the call.
  auto try_forward(Operation, const auto& call) { return call(*inner_); }

  const std::shared_ptr<FileSystem> inner_;

 private:
  friend Derived;
  explicit ForwardingFileSystem(std::shared_ptr<FileSystem> inner) : inner_(std::move(inner)) {}

  Derived& self() { return static_cast<Derived&>(*this); }
};

class FileSystemWrapper : public ForwardingFileSystem<FileSystemWrapper> {
 public:
  explicit FileSystemWrapper(std::shared_ptr<FileSystem> inner) : ForwardingFileSystem(std::move(inner)) {}
};

extern template class ForwardingFileSystem<FileSystemWrapper>;

}  // namespace ragfs

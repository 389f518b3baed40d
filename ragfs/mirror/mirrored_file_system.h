// MirroredFileSystem: reports the paths of each mutation after it has ended, so that the mirrors of a mount copy them.
//
// Thread safety: that of the inner file system. The sink runs on the caller's thread, and must not block.
#pragma once

#include <algorithm>
#include <initializer_list>
#include <memory>
#include <utility>

#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/mirror/change_set.h"

namespace ragfs {

class MirroredFileSystem final : public FileSystemWrapper {
 public:
  MirroredFileSystem(std::shared_ptr<FileSystem> inner, ChangeSink sink)
      : FileSystemWrapper(std::move(inner)), sink_(std::move(sink)) {}

  FlaggedResult<void> create(const Context& ctx, PathView path) override {
    return report(inner_->create(ctx, path), {path});
  }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override {
    return report(inner_->mkdir(ctx, path, mode), {path});
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path) override {
    return report(inner_->remove(ctx, path), {path});
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override {
    return report(inner_->remove_all(ctx, path), {path}, ChangeScope::subtree);
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override {
    return report(inner_->write(ctx, path, data, offset, flag), {path});
  }
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag) override {
    return report(inner_->write_from(ctx, path, source, flag), {path});
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override {
    return report(inner_->compare_and_write(ctx, path, expected, replacement), {path});
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override {
    return report(inner_->compare_and_remove(ctx, path, expected), {path});
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override {
    return report(inner_->truncate(ctx, path, size), {path});
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override {
    return report(inner_->touch(ctx, path), {path});
  }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return report(inner_->chmod(ctx, path, mode), {path});
  }
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    return report(inner_->ensure_parent_dirs(ctx, path, mode), {path.parent()});
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override {
    return report(inner_->rename(ctx, from, to), {to, from}, ChangeScope::subtree);
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    return report(inner_->replace(ctx, from, to), {to, from});
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return report(inner_->copy(ctx, from, to), {to});
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    std::vector<Result<WriteResult>> results = inner_->write_many(ctx, items);
    for (size_t i = 0; i < results.size(); ++i) results[i] = report(std::move(results[i]), {items[i].path});
    return results;
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    std::vector<Result<WriteResult>> results = inner_->copy_many(ctx, items);
    for (size_t i = 0; i < results.size(); ++i) results[i] = report(std::move(results[i]), {items[i].to});
    return results;
  }

 private:
  // A rejected call is not reported: its path may be one that the mirror could never read either.
  // In S3, a move or a recursive removal can end with lock_conflict or would_block after its first steps.
  template <typename R>
  R report(R result, std::initializer_list<PathView> paths, ChangeScope scope = ChangeScope::path) const {
    constexpr ErrorCode kMayHaveApplied[] = {
        ErrorCode::io,         ErrorCode::network,   ErrorCode::timeout,           ErrorCode::internal,
        ErrorCode::full,       ErrorCode::cancelled, ErrorCode::cache_not_updated, ErrorCode::lock_conflict,
        ErrorCode::would_block};
    if (result.has_value() || std::ranges::count(kMayHaveApplied, result.error().code) > 0) {
      for (const PathView path : paths) sink_(path, scope);
    }
    return result;
  }

  const ChangeSink sink_;
};

}  // namespace ragfs

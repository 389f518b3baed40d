// HookedFileSystem: a backend wrapper that counts calls and runs a test's hooks around each one.
//
// If the `before` hook returns an error, the call fails without reaching the backend. If the `after` hook does, its
// error replaces the result, which simulates a timeout of a call that took effect. Hooks may also block.
// Thread-safety: all methods may be called from any thread unless noted. Hooks run without a lock.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/base/sync.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "tools/stress/read_dirs_below.h"

namespace ragfs {

class HookedFileSystem final : public FileSystemWrapper {
 public:
  using Hook = std::function<std::optional<Error>(std::string_view operation, PathView path)>;

  explicit HookedFileSystem(std::shared_ptr<FileSystem> inner)
      : FileSystemWrapper(std::move(inner)), traits_(inner_->traits()) {}

  void set_before(Hook hook) {
    MutexLock lock(mutex_);
    before_ = std::move(hook);
  }
  void set_after(Hook hook) {
    MutexLock lock(mutex_);
    after_ = std::move(hook);
  }
  // How often an operation was called.
  uint64_t calls(std::string_view operation) const {
    MutexLock lock(mutex_);
    const auto found = calls_.find(operation);
    return found == calls_.end() ? 0 : found->second;
  }
  void forget_calls() {
    MutexLock lock(mutex_);
    calls_.clear();
  }
  // Change the traits only before the file system is used.
  FileSystemTraits& mutable_traits() { return traits_; }

  // Simulates coarse timestamps: all files report this version. Call it before the file system is used.
  void set_fixed_version(std::string version) { fixed_version_ = std::move(version); }

  const FileSystemTraits& traits() const override { return traits_; }
  FlaggedResult<void> create(const Context& ctx, PathView path) override {
    return run("create", path, [&] { return inner_->create(ctx, path); });
  }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override {
    return run("mkdir", path, [&] { return inner_->mkdir(ctx, path, mode, hints); });
  }
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    return run("ensure_parent_dirs", path, [&] { return inner_->ensure_parent_dirs(ctx, path, mode); });
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return run("remove", path, [&] { return inner_->remove(ctx, path, condition); });
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return run("remove_all", path, [&] { return inner_->remove_all(ctx, path, condition); });
  }
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    return run("read", path, [&] { return inner_->read(ctx, path, offset, size); });
  }
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override {
    return run(range.is_whole() ? "read_file" : "read", path, [&] {
      Result<FileContent> content = inner_->read_range(ctx, path, range);
      if (content && !fixed_version_.empty()) content->meta.version = fixed_version_;
      return content;
    });
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override {
    return run("write", path, [&] { return inner_->write(ctx, path, data, offset, flag, options); });
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override {
    return run("compare_and_write", path,
               [&] { return inner_->compare_and_write(ctx, path, expected, replacement, condition); });
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override {
    return run("compare_and_remove", path, [&] { return inner_->compare_and_remove(ctx, path, expected, condition); });
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override {
    return run("truncate", path, [&] { return inner_->truncate(ctx, path, size, condition); });
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override {
    return run("touch", path, [&] { return inner_->touch(ctx, path); });
  }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return run("chmod", path, [&] { return inner_->chmod(ctx, path, mode); });
  }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    return run("read_dir", path, [&] { return inner_->read_dir(ctx, path, options); });
  }
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) override {
    return run("read_dirs_below", path, [&] {
      return inner_->traits().costs.lists_subtrees ? inner_->read_dirs_below(ctx, path, range)
                                                   : emulate_read_dirs_below(ctx, *inner_, path, range.max_requests);
    });
  }
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path,
                                                  const ReadDirOptions& options = {}) override {
    return run("read_internal_dir", path, [&] { return inner_->read_internal_dir(ctx, path, options); });
  }
  Result<FileInfo> stat(const Context& ctx, PathView path) override {
    return run("stat", path, [&] { return inner_->stat(ctx, path); });
  }
  Result<bool> exists(const Context& ctx, PathView path) override {
    return run("exists", path, [&] { return inner_->exists(ctx, path); });
  }
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override {
    return run("version", path, [&] {
      FlaggedResult<std::string> version = inner_->version(ctx, path);
      if (version && !fixed_version_.empty()) *version = fixed_version_;
      return version;
    });
  }
  Result<Path> resolve(const Context& ctx, PathView path) override {
    return run("resolve", path, [&] { return inner_->resolve(ctx, path); });
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override {
    return run("rename", from, [&] { return inner_->rename(ctx, from, to, condition); });
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    return run("replace", from, [&] { return inner_->replace(ctx, from, to); });
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return run("copy", from, [&] { return inner_->copy(ctx, from, to); });
  }
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override {
    return run("tree", path, [&] { return inner_->tree(ctx, path, options); });
  }
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override {
    return run("glob", path, [&] { return inner_->glob(ctx, path, pattern, options); });
  }
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override {
    return run("grep", path, [&] { return inner_->grep(ctx, path, options, sink); });
  }

  // Not forwarded, so that no call bypasses the hooks or set_fixed_version().
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    return FileSystem::read_many(ctx, paths);
  }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override {
    return FileSystem::stat_many(ctx, paths);
  }
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override {
    return FileSystem::read_dir_many(ctx, paths);
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    return FileSystem::write_many(ctx, items);
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    return FileSystem::copy_many(ctx, items);
  }
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override { return FileSystem::try_read(ctx, path); }
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path,
                                                    const ReadDirOptions& options) override {
    return FileSystem::try_read_dir(ctx, path, options);
  }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override {
    return FileSystem::try_stat(ctx, path);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return FileSystem::try_tree(ctx, path, options, sink);
  }
  Result<void> sync(const Context& ctx, PathView path) override { return FileSystem::sync(ctx, path); }
  bool proves_content(std::string_view version, std::string_view data) const override {
    return FileSystem::proves_content(version, data);
  }

 private:
  template <typename Call>
  auto run(std::string_view operation, PathView path, const Call& call) -> decltype(call()) {
    Hook before;
    Hook after;
    {
      MutexLock lock(mutex_);
      ++calls_[std::string(operation)];
      before = before_;
      after = after_;
    }
    if (before) {
      if (std::optional<Error> error = before(operation, path)) return std::unexpected(*std::move(error));
    }
    auto result = call();
    if (after) {
      if (std::optional<Error> error = after(operation, path)) {
        if constexpr (requires { flags_of(result); }) error->flags |= flags_of(result);
        return std::unexpected(*std::move(error));
      }
    }
    return result;
  }

  FileSystemTraits traits_;
  std::string fixed_version_;
  mutable Mutex mutex_;
  Hook before_ RAGFS_GUARDED_BY(mutex_);
  Hook after_ RAGFS_GUARDED_BY(mutex_);
  std::map<std::string, uint64_t, std::less<>> calls_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs

// CachedMount: forwards each call to the CachedFileSystem of one mount, and replaces that object after fork().
//
// A child has none of the threads, connections and locks of its parent's cache. It leaks that cache, and its first call
// opens a new one, which joins the invalidation log like any other process.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/file_system.h"

namespace ragfs {

class TreeWatch;

// The parts of a mount that belong to one process.
struct MountCache {
  std::shared_ptr<CachedFileSystem> file_system;
  std::shared_ptr<TreeWatch> watch;  // nullptr unless the mount caches a watched local directory
};

class CachedMount final : public FileSystem {
 public:
  // `reopen` is called at most once in each descendant process.
  CachedMount(std::shared_ptr<FileSystem> backend, MountCache parts, std::function<MountCache()> reopen);

  // Blocks at its first call in a child of fork().
  CachedFileSystem& cache() {
    CachedFileSystem* const current = current_.load(std::memory_order_acquire);
    return current != nullptr ? *current : open_in_child();
  }
  // Stops serving hits, watching the directory and prefetching. Mutations are still announced.
  void stop_caching(Deadline deadline);

  const FileSystemTraits& traits() const override { return backend_->traits(); }
  FlaggedResult<void> create(const Context& ctx, PathView path) override { return cache().create(ctx, path); }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override {
    return cache().mkdir(ctx, path, mode);
  }
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    return cache().ensure_parent_dirs(ctx, path, mode);
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path) override { return cache().remove(ctx, path); }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override { return cache().remove_all(ctx, path); }
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    return cache().read(ctx, path, offset, size);
  }
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override {
    CachedFileSystem* const cache = current_.load(std::memory_order_acquire);
    return cache != nullptr ? cache->try_read(ctx, path) : std::nullopt;
  }
  Result<FileContent> read_file(const Context& ctx, PathView path) override { return cache().read_file(ctx, path); }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override {
    return cache().write(ctx, path, data, offset, flag);
  }
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag) override {
    return cache().write_from(ctx, path, source, flag);
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override {
    return cache().compare_and_write(ctx, path, expected, replacement);
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override {
    return cache().compare_and_remove(ctx, path, expected);
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override {
    return cache().truncate(ctx, path, size);
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override { return cache().touch(ctx, path); }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return cache().chmod(ctx, path, mode);
  }
  Result<void> sync(const Context& ctx, PathView path) override { return cache().sync(ctx, path); }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override {
    return cache().read_dir(ctx, path);
  }
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path) override {
    return cache().read_internal_dir(ctx, path);
  }
  Result<FileInfo> stat(const Context& ctx, PathView path) override { return cache().stat(ctx, path); }
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path, size_t max_entries) override {
    CachedFileSystem* const cache = current_.load(std::memory_order_acquire);
    return cache != nullptr ? cache->try_read_dir(ctx, path, max_entries) : std::nullopt;
  }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override {
    CachedFileSystem* const cache = current_.load(std::memory_order_acquire);
    return cache != nullptr ? cache->try_stat(ctx, path) : std::nullopt;
  }
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override {
    CachedFileSystem* const cache = current_.load(std::memory_order_acquire);
    return cache != nullptr && cache->try_not_found(ctx, path, call);
  }
  Result<bool> exists(const Context& ctx, PathView path) override { return cache().exists(ctx, path); }
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    return cache().read_many(ctx, paths);
  }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override {
    return cache().stat_many(ctx, paths);
  }
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override {
    return cache().read_dir_many(ctx, paths);
  }
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               size_t max_requests) override {
    return cache().read_dirs_below(ctx, path, max_requests);
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    return cache().write_many(ctx, items);
  }
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override { return cache().version(ctx, path); }
  bool proves_content(std::string_view version, std::string_view data) const override {
    return backend_->proves_content(version, data);
  }
  Result<Path> resolve(const Context& ctx, PathView path) override { return cache().resolve(ctx, path); }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override {
    return cache().rename(ctx, from, to);
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    return cache().replace(ctx, from, to);
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return cache().copy(ctx, from, to);
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    return cache().copy_many(ctx, items);
  }
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override {
    return cache().tree(ctx, path, options);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    CachedFileSystem* const cache = current_.load(std::memory_order_acquire);
    return cache != nullptr && cache->try_tree(ctx, path, options, sink);
  }
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override {
    return cache().glob(ctx, path, pattern, options);
  }
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override {
    return cache().grep(ctx, path, options, sink);
  }

 private:
  CachedFileSystem& open_in_child();

  std::atomic<CachedFileSystem*> current_;  // parts_.file_system; nullptr in a child before its first call
  const std::shared_ptr<FileSystem> backend_;
  const std::function<MountCache()> reopen_;
  Mutex mutex_;  // held while reopening, so that concurrent first calls open one cache
  MountCache parts_ RAGFS_GUARDED_BY(mutex_);
  const ForkGuard fork_guard_;
};

}  // namespace ragfs

// CachedMount: forwards each call to the CachedFileSystem of one mount, and replaces that object when necessary.
//
// In a local directory, a read first waits for the queued inotify events. If another directory has taken the place of
// the root, the call opens a cache for the new backend identity.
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
#include "ragfs/fs/striped_snapshot.h"

namespace ragfs {

class LocalRoot;
class TreeWatch;

// The parts of a mount that belong to one process.
struct MountCache {
  std::shared_ptr<CachedFileSystem> file_system;
  std::shared_ptr<TreeWatch> watch;  // nullptr unless the mount caches a watched local directory
  uint64_t root_changes = 0;         // LocalRoot::changes() before these parts were opened
};

class CachedMount final : public FileSystem {
 public:
  // `root` belongs to `backend`; nullptr unless that is a localfs.
  CachedMount(std::shared_ptr<FileSystem> backend, LocalRoot* root, MountCache parts,
              std::function<MountCache()> reopen);

  // Blocks if the cache must be opened again. Otherwise it makes no system call.
  std::shared_ptr<CachedFileSystem> cache();
  // Stops serving hits, watching the directory and prefetching. Mutations are still announced.
  void stop_caching(Deadline deadline);

  const FileSystemTraits& traits() const override { return backend_->traits(); }
  FlaggedResult<void> create(const Context& ctx, PathView path) override {
    return for_backend()->file_system->create(ctx, path);
  }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override {
    return for_backend()->file_system->mkdir(ctx, path, mode);
  }
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    return for_backend()->file_system->ensure_parent_dirs(ctx, path, mode);
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path) override {
    return for_backend()->file_system->remove(ctx, path);
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override {
    return for_backend()->file_system->remove_all(ctx, path);
  }
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    return for_read()->file_system->read(ctx, path, offset, size);
  }
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override {
    const Pin parts = parts_.pin();
    return is_ready(*parts) ? parts->file_system->try_read(ctx, path) : std::nullopt;
  }
  Result<FileContent> read_file(const Context& ctx, PathView path) override {
    return for_read()->file_system->read_file(ctx, path);
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override {
    return for_backend()->file_system->write(ctx, path, data, offset, flag);
  }
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag) override {
    return for_backend()->file_system->write_from(ctx, path, source, flag);
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override {
    return for_backend()->file_system->compare_and_write(ctx, path, expected, replacement);
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override {
    return for_backend()->file_system->compare_and_remove(ctx, path, expected);
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override {
    return for_backend()->file_system->truncate(ctx, path, size);
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override {
    return for_backend()->file_system->touch(ctx, path);
  }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return for_backend()->file_system->chmod(ctx, path, mode);
  }
  Result<void> sync(const Context& ctx, PathView path) override { return for_backend()->file_system->sync(ctx, path); }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override {
    return for_read()->file_system->read_dir(ctx, path);
  }
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path) override {
    return for_backend()->file_system->read_internal_dir(ctx, path);
  }
  Result<FileInfo> stat(const Context& ctx, PathView path) override { return for_read()->file_system->stat(ctx, path); }
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path, size_t max_entries) override {
    const Pin parts = parts_.pin();
    return is_ready(*parts) ? parts->file_system->try_read_dir(ctx, path, max_entries) : std::nullopt;
  }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override {
    const Pin parts = parts_.pin();
    return is_ready(*parts) ? parts->file_system->try_stat(ctx, path) : std::nullopt;
  }
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override {
    const Pin parts = parts_.pin();
    return is_ready(*parts) && parts->file_system->try_not_found(ctx, path, call);
  }
  Result<bool> exists(const Context& ctx, PathView path) override { return for_read()->file_system->exists(ctx, path); }
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    return for_read()->file_system->read_many(ctx, paths);
  }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override {
    return for_read()->file_system->stat_many(ctx, paths);
  }
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override {
    return for_read()->file_system->read_dir_many(ctx, paths);
  }
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               size_t max_requests) override {
    return for_read()->file_system->read_dirs_below(ctx, path, max_requests);
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    return for_backend()->file_system->write_many(ctx, items);
  }
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override {
    return for_backend()->file_system->version(ctx, path);
  }
  bool proves_content(std::string_view version, std::string_view data) const override {
    return backend_->proves_content(version, data);
  }
  Result<Path> resolve(const Context& ctx, PathView path) override {
    return for_backend()->file_system->resolve(ctx, path);
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override {
    return for_backend()->file_system->rename(ctx, from, to);
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    return for_backend()->file_system->replace(ctx, from, to);
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return for_backend()->file_system->copy(ctx, from, to);
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    return for_backend()->file_system->copy_many(ctx, items);
  }
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override {
    return for_read()->file_system->tree(ctx, path, options);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    const Pin parts = parts_.pin();
    return is_ready(*parts) && parts->file_system->try_tree(ctx, path, options, sink);
  }
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override {
    return for_read()->file_system->glob(ctx, path, pattern, options);
  }
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override {
    return for_read()->file_system->grep(ctx, path, options, sink);
  }

 private:
  using Pin = StripedSnapshot<MountCache>::Pin;

  // The parts for a call that the cache may answer, and for one that always reaches the backend.
  Pin for_read() {
    if (root_ != nullptr || is_inherited_.load(std::memory_order_acquire)) prepare(/*reads_cache=*/true);
    return parts_.pin();
  }
  Pin for_backend() {
    prepare(/*reads_cache=*/false);
    return parts_.pin();
  }
  void prepare(bool reads_cache);
  // Whether a non-blocking call may use `parts`.
  bool is_ready(const MountCache& parts) const {
    return parts.file_system != nullptr && (root_ == nullptr || try_catch_up(parts));
  }
  bool try_catch_up(const MountCache& parts) const;
  bool is_outdated(const MountCache& parts) const;
  void reopen_if_outdated();

  const std::shared_ptr<FileSystem> backend_;
  LocalRoot* const root_;
  const std::function<MountCache()> reopen_;
  Mutex mutex_;  // held while replacing the parts, so that concurrent calls open one cache
  StripedSnapshot<MountCache> parts_;
  std::atomic<bool> is_inherited_{false};  // in a child before its first call; the parts are then empty
  const ForkGuard fork_guard_;
};

}  // namespace ragfs

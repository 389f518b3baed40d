// CachedFileSystem: one mount's backend with the cache in front of it.
//
// It returns the same results as the backend, only faster. This class is a facade: it builds the parts of the mount on
// top of a CacheCore and forwards each call to one of them. The backend of a mount whose cache is off gets a
// CachedFileSystem too, so that its mutations reach the invalidation log. Control file systems (queuefs, serverinfofs)
// never get one.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "ragfs/base/result_macros.h"
#include "ragfs/cache/cache_core.h"
#include "ragfs/cache/known_lock_files.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/prefetch/cache_warmer.h"
#include "ragfs/cache/read/batch_reader.h"
#include "ragfs/cache/read/read_path.h"
#include "ragfs/cache/read/tree_walker.h"
#include "ragfs/cache/scan/outside_changes.h"
#include "ragfs/cache/scan/verifier.h"
#include "ragfs/cache/write/write_path.h"
#include "ragfs/coordination/lock_mark.h"
#include "ragfs/file_system.h"

namespace ragfs {

class BlockReader;
class Scanner;

class CachedFileSystem final : public FileSystem {
 public:
  // `config` must be valid. Joins the invalidation log of the backend, unless another mount of the same backend
  // identity in `core` has already joined it.
  CachedFileSystem(std::shared_ptr<FileSystem> backend, std::shared_ptr<CacheCore> core,
                   const MountCacheConfig& config);
  ~CachedFileSystem() override;

  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    return reads_.read(ctx, path, offset, size);
  }
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override { return reads_.try_read(ctx, path); }
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override {
    return reads_.read_range(ctx, path, range);
  }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    return reads_.read_dir(ctx, path, /*triggers_prefetch=*/true, options);
  }
  Result<FileInfo> stat(const Context& ctx, PathView path) override { return reads_.stat(ctx, path); }
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path,
                                                    const ReadDirOptions& options) override {
    return reads_.try_read_dir(ctx, path, options);
  }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override { return reads_.try_stat(ctx, path); }
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override {
    return reads_.try_not_found(ctx, path, call);
  }
  Result<bool> exists(const Context& ctx, PathView path) override { return as_new(reads_.exists(ctx, path)); }

  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    return as_new(batches_.read_many(ctx, paths));
  }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override {
    return as_new(batches_.stat_many(ctx, paths));
  }
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override {
    return as_new(batches_.read_dir_many(ctx, paths));
  }

  // Lists the subtree in the backend if the call bypasses the cache, and otherwise returns no listings. A traversal
  // that may use the cache does not need this method, because TreeWalker fetches the listings for it.
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) override {
    if (!ctx.bypass.cache) return std::vector<DirectoryListing>();
    return as_new(mount_.backend().read_dirs_below(ctx, path, range));
  }

  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override {
    mount_.on_listed(path);
    return as_new(walker_.tree(ctx, path, options));
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    mount_.on_listed(path);
    return as_new(walker_.try_tree(ctx, path, options, sink));
  }
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override {
    mount_.on_listed(path);
    return as_new(walker_.glob(ctx, path, pattern, options));
  }
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override {
    return as_new(walker_.grep(ctx, path, options, sink));
  }

  FlaggedResult<void> create(const Context& ctx, PathView path) override { return writes_.create(ctx, path); }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    if (!traits().has_implicit_directories() && reads_.is_known_directory(ctx, path.parent())) return {};
    return writes_.ensure_parent_dirs(ctx, path, mode);
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return writes_.remove(ctx, path, condition);
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return writes_.remove_all(ctx, path, condition);
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override {
    return writes_.write(ctx, path, data, offset, flag, options);
  }
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options = {}) override {
    return writes_.write_from(ctx, path, source, flag, options);
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override {
    return writes_.compare_and_write(ctx, path, expected, replacement, condition);
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override {
    return writes_.compare_and_remove(ctx, path, expected, condition);
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override {
    return writes_.truncate(ctx, path, size, condition);
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override { return writes_.touch(ctx, path); }
  FlaggedResult<void> set_mtime(const Context& ctx, PathView path, int64_t mtime_ns) override {
    return writes_.set_mtime(ctx, path, mtime_ns);
  }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return writes_.chmod(ctx, path, mode);
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override {
    return writes_.rename(ctx, from, to, condition);
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    return writes_.replace(ctx, from, to);
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return writes_.copy(ctx, from, to);
  }
  // write_many() and copy_many() run all items as one mutation. The exception is a batch of copies that depend on each
  // other, which run one by one.
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;
  // Removes in few mutations the paths that the backend can remove together, and then each of the others.
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override;

  const FileSystemTraits& traits() const override { return backend_->traits(); }
  Result<void> sync(const Context& ctx, PathView path) override { return backend_->sync(ctx, path); }
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path,
                                                  const ReadDirOptions& options = {}) override {
    return backend_->read_internal_dir(ctx, path, options);
  }
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override {
    return as_new(replies_.version(ctx, mount_.cache_path(path)));
  }
  Result<Path> resolve(const Context& ctx, PathView path) override { return backend_->resolve(ctx, path); }

  // Turns the serving and storing of cache entries on or off. In both states, mutations are appended to the
  // invalidation log.
  void set_enabled(bool enabled) { mount_.set_enabled(enabled); }
  bool enabled() const { return mount_.enabled(); }
  void on_unmounted() { mount_.on_unmounted(); }

  BackendCacheState& identity() const { return *mount_.identity(); }
  LockFileCache& lock_files() { return lock_files_; }
  Coordinator& coordinator() const { return *identity().coordinator; }

  // The methods from here to warm_subtree() mostly forward to OutsideChanges, BatchReader, WritePath, Verifier and
  // CacheWarmer, which document them.
  bool on_outside_change(PathView path, bool is_directory, bool renamed_into_place) {
    return outside_changes_.on_event(path, is_directory, renamed_into_place);
  }
  // Removes the cached entry of `file`. Use it if the file may have changed without getting a new version, because a
  // revalidation would not detect such a change.
  void discard(PathView file);
  void revalidate(const Context& ctx, std::span<const PathView> files) { batches_.revalidate(ctx, files); }
  void require_revalidation(PathView subtree) { outside_changes_.require_revalidation(subtree); }
  // Like require_revalidation(), for the holder of a lock of `subtree`, who ends the mark with that lock. It assumes
  // that the directories above `subtree` still exist. In an object store, the listings above the parent of `subtree`
  // can then be used again without a request (listing_recheck.h).
  LockMark require_revalidation_of_contents(PathView subtree);
  Result<void> invalidate(const Context& ctx, PathView path) { return writes_.invalidate(ctx, path); }
  Result<void> verify(const Context& ctx, PathView path, VerifyReport& report, std::optional<PathView> after = {}) {
    return verifier_.verify(ctx, path, report, after);
  }
  std::vector<HotKey> hot_keys(PathView path, size_t max_keys) const { return warmer_.hot_keys(path, max_keys); }
  Result<void> warm(const Context& ctx, PathView path, WarmReport& report) { return warmer_.warm(ctx, path, report); }
  Result<void> warm_subtree(const Context& ctx, PathView path, PathView after, WarmPass pass, WarmReport& report) {
    return warmer_.warm_subtree(ctx, path, after, pass, report);
  }

  // Loads the hot keys (the most frequently read entries) on the prefetch threads. No effect if prefetching is off.
  void warm_in_background();
  // Stops scans and prefetching for this mount, and waits for running prefetches. Returns false at the deadline.
  bool stop_prefetch(Deadline deadline);

  // True if the mount currently expects no outside changes, and so serves old entries before it revalidates them.
  bool is_exclusive() const { return mount_.ages().is_exclusive(); }
  bool checks_content(PathView path) const { return mount_.uses_cache() && mount_.checks_content(path); }
  // Returns a message for the operator that says why the last scan was incomplete, or "" if there is no problem.
  std::string scan_warning() const;
  uint64_t count(CacheCounter counter) const { return mount_.counters().read(counter); }
  // Latencies of the backend calls for missed files and listings.
  LatencySnapshot backend_reads() const { return mount_.read_latency().snapshot(); }
  LatencySnapshot backend_listings() const { return mount_.list_latency().snapshot(); }
  // Those of backend_reads() that only confirmed what the cache already had.
  LatencySnapshot content_checks() const { return mount_.check_latency().snapshot(); }

 private:
  template <typename T>
  T as_new(T result) {
    return reads_.early_checker().as_new(std::move(result));
  }

  const std::shared_ptr<FileSystem> backend_;
  const std::shared_ptr<CacheCore> core_;
  MountCacheState mount_;
  KnownDirectories directories_;
  KnownLockFiles lock_files_;
  OutsideChanges outside_changes_;
  ReplyChecker replies_;
  // Revalidates entries in the background. nullptr unless MountCacheConfig::exclusive or checks_access is set.
  std::unique_ptr<BackgroundChecker> checker_;
  std::unique_ptr<Scanner> scanner_;        // nullptr unless the mount scans
  std::unique_ptr<Prefetcher> prefetcher_;  // nullptr if prefetching is off
  WritePath writes_;
  Verifier verifier_;
  const std::unique_ptr<BlockReader> blocks_;
  ReadPath reads_;
  BatchReader batches_;
  TreeWalker walker_;
  CacheWarmer warmer_;
};

}  // namespace ragfs

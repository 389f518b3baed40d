// BackendFileSystem: the FileSystem over a Backend. It derives the calls that Backend lacks, and reports slow ones.
//
// An exception from the backend (out of memory, a bug in a client library) fails one call with `internal` instead of
// unwinding through the layers above. That does not repair the backend's own state. Batch calls are not timed.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string_view>

#include "ragfs/backend.h"
#include "ragfs/fs/operation_stats.h"

namespace ragfs {

struct SlowCalls {
  int64_t threshold_ns = 0;  // calls that take at least this long are reported; 0 reports none
  // Runs on the caller's thread after the call has returned. `error` is nullptr on success.
  std::function<void(std::string_view operation, PathView path, int64_t elapsed_ns, const Error* error)> on_slow_call;
};

class BackendFileSystem : public FileSystem {
 public:
  // Several objects may share a backend; each counts its own calls.
  explicit BackendFileSystem(std::shared_ptr<Backend> backend, SlowCalls slow_calls = {});

  Backend& backend() const { return *backend_; }
  // Only the counts are kept.
  const OperationStats& stats() const { return stats_; }

  const FileSystemTraits& traits() const override { return backend_->traits(); }
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options = {}) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<void> set_mtime(const Context& ctx, PathView path, int64_t mtime_ns) override;
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  Result<void> sync(const Context& ctx, PathView path) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  // Passes on the not_supported of Backend::remove_many(). CachedFileSystem removes those paths.
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  bool proves_content(std::string_view version, std::string_view data) const override;
  Result<Path> resolve(const Context& ctx, PathView path) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

 private:
  // Runs and counts `call`, catches its exceptions, and reports it if it is slow.
  template <typename Call>
  auto run(Operation operation, PathView path, const Call& call);
  template <typename Call>
  auto run_uncounted(Operation operation, PathView path, const Call& call);
  template <typename Call>
  auto run_batch(Operation operation, size_t count, const Call& call);

  const std::shared_ptr<Backend> backend_;
  const SlowCalls slow_calls_;
  OperationStats stats_;
};

}  // namespace ragfs

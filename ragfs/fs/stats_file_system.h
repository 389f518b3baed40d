// StatsFileSystem: counts and times the calls to the inner file system without changing them.
//
// One instance wraps the whole tree and one wraps each mount; each samples latencies independently. A batch call counts
// as one operation per path and is not timed. The try_*() methods count only if they return a result, because
// otherwise the caller repeats the operation with the regular method.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/operation_stats.h"

namespace ragfs {

class StatsFileSystem final : public FileSystemWrapper {
 public:
  explicit StatsFileSystem(std::shared_ptr<FileSystem> inner);

  const OperationStats& stats() const { return stats_; }

  // The mutations that the storage has failed since the last successful one. Invalid requests do not count.
  struct FailedWrites {
    std::atomic<uint64_t> count{0};
    std::atomic<int64_t> last_ns{0};  // monotonic
    std::atomic<ErrorCode> last_code{ErrorCode::io};
  };
  const FailedWrites& failed_writes() const { return failed_writes_; }

  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path, size_t max_entries) override;
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override;
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override;
  Result<bool> exists(const Context& ctx, PathView path) override;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  Result<Path> resolve(const Context& ctx, PathView path) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

 private:
  template <typename Call>
  auto measure(Operation operation, const Call& call);
  template <typename Call>
  auto measure_attempt(Operation operation, const Call& call);
  template <typename T>
  std::vector<Result<T>> count_batch(Operation operation, std::vector<Result<T>> results);
  // `error` is nullptr after a success.
  void record_write(const Error* error);

  OperationStats stats_;
  FailedWrites failed_writes_;
};

}  // namespace ragfs

// ExceptionBarrier: converts exceptions from the inner file system into errors, and reports slow calls.
//
// It wraps a backend directly. An exception (out of memory, a bug in a client library) then fails one call with
// `internal` instead of unwinding through the layers above. It does not repair the backend's own state.
// Slow calls are detected here because this is the only layer that times every backend read. Batch calls are not timed.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string_view>

#include "ragfs/fs/file_system_wrapper.h"

namespace ragfs {

struct SlowCalls {
  int64_t threshold_ns = 0;  // calls that take at least this long are reported; 0 disables timing
  // Runs on the caller's thread after the call has returned. `error` is nullptr on success.
  std::function<void(std::string_view operation, PathView path, int64_t elapsed_ns, const Error* error)> on_slow_call;
};

class ExceptionBarrier final : public FileSystemWrapper {
 public:
  explicit ExceptionBarrier(std::shared_ptr<FileSystem> inner, SlowCalls slow_calls = {})
      : FileSystemWrapper(std::move(inner)), slow_calls_(std::move(slow_calls)) {}

  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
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
  Result<void> sync(const Context& ctx, PathView path) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  Result<bool> exists(const Context& ctx, PathView path) override;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               size_t max_requests) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  Result<Path> resolve(const Context& ctx, PathView path) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

  // Not forwarded: these cannot return an error, and only a cache implements them.
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override { return FileSystem::try_read(ctx, path); }
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path, size_t max_entries) override {
    return FileSystem::try_read_dir(ctx, path, max_entries);
  }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override {
    return FileSystem::try_stat(ctx, path);
  }
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override {
    return FileSystem::try_not_found(ctx, path, call);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return FileSystem::try_tree(ctx, path, options, sink);
  }

 private:
  // Runs `call`, catches its exceptions, and reports it if it is slow.
  template <typename Call>
  auto guard(std::string_view operation, PathView path, const Call& call) -> decltype(call());

  const SlowCalls slow_calls_;
};

}  // namespace ragfs

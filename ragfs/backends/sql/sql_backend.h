// SqlBackend (sqlfs): stores a directory tree in an SQL database.
//
// Use it to share a tree of small files (see SqlConfig::max_file_bytes) between machines, or to open the database files
// of upstream RAGFS. Every mutation is one transaction and is retried on conflicts. Names must be UTF-8, because paths
// are stored as text.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>

#include "ragfs/backend.h"
#include "ragfs/backends/sql/epoch_row.h"
#include "ragfs/backends/sql/sql_database.h"
#include "ragfs/clock.h"

namespace ragfs {

class SqlBackend final : public Backend {
 public:
  // Connects and creates or migrates the tables. `clock` must outlive the backend.
  // Errors: config, and those of the database.
  static Result<std::unique_ptr<SqlBackend>> open(const SqlConfig& config, const Clock& clock = Clock::system());

  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;

  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& condition = {}) override;
  FlaggedResult<void> set_attributes(const Context& ctx, PathView path, const AttributeChange& change) override;
  Result<void> sync(const Context& ctx, PathView path) override;

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  Result<FileStatus> stat(const Context& ctx, PathView path) override;

  // One statement for up to 512 paths.
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  // One transaction for up to 256 files.
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;

  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                             const VersionCondition& condition = {}) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

  Result<void> health(Deadline deadline) override;

 private:
  SqlBackend(std::unique_ptr<SqlDatabase> database, const Clock& clock, uint64_t max_file_bytes);

  Result<void> check_size(uint64_t size) const;
  // Checks the size that a file needs for `size` bytes at `offset`.
  Result<void> check_range(PathView path, uint64_t offset, uint64_t size) const;
  // `max_entries` applies only to a single path.
  std::vector<Result<std::vector<FileInfo>>> list(const Context& ctx, std::span<const PathView> paths,
                                                  uint32_t max_entries);
  // Calls `apply` for each item, with up to 256 items per transaction.
  template <typename Item, typename Apply>
  std::vector<Result<WriteResult>> in_transactions(const Context& ctx, std::span<const Item> items, const Apply& apply);
  Result<WriteResult> copy_in(FileTable& table, PathView from, PathView to) const;
  Result<WriteResult> write_in(FileTable& table, PathView path, std::string_view data, uint64_t offset,
                               WriteFlag flag) const;

  const std::unique_ptr<SqlDatabase> database_;
  const Clock& clock_;
  EpochRow epoch_row_{*database_};
};

}  // namespace ragfs

// SqlFileSystem (sqlfs): stores a directory tree in an SQL database.
//
// Use it to share a tree of small files (see SqlConfig::max_file_bytes) between machines, or to open the database files
// of upstream RAGFS. Every mutation is one transaction and is retried on conflicts. Names must be UTF-8, because paths
// are stored as text.
//
// A conflict is a failure after which the whole operation can safely be repeated: a lock conflict or deadlock, a
// duplicate key from a concurrent insert, or a connection that was lost before COMMIT was sent.
//
// Thread-safety: all methods may be called from any thread; they share a bounded connection pool. No connection is held
// during a callback.
#pragma once

#include <memory>
#include <string>
#include <type_traits>
#include <vector>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/backends/sql/file_table.h"
#include "ragfs/backends/sql/sql_config.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/clients/sql/pool.h"
#include "ragfs/clients/sql/sqlite_connection.h"
#include "ragfs/clock.h"
#include "ragfs/coordination/epoch_store.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/lock_expiry.h"
#include "ragfs/fs/walk.h"

namespace ragfs {

class SqlFileSystem final : public FileSystem, public EpochStore {
 public:
  // Connects and creates or migrates the tables. `clock` must outlive the file system.
  // Errors: config, and those of the database.
  static Result<std::unique_ptr<SqlFileSystem>> open(const SqlConfig& config, const Clock& clock = Clock::system());

  const FileSystemTraits& traits() const override { return traits_; }

  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;

  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  Result<void> sync(const Context& ctx, PathView path) override;

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  // Every write gets a new random version. Triggers do the same for writes by other programs.
  bool proves_content(std::string_view version, std::string_view /*data*/) const override { return !version.empty(); }

  // One statement for up to 512 paths.
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  // One transaction for up to 256 files.
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;

  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

  // These fetch many directories or files per statement.
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

  bool has_epoch_record() const override { return config_.database != SqlConfig::Database::sqlite; }
  Result<StoredEpoch> read_epoch(Deadline deadline) override;
  Result<bool> swap_epoch(std::string_view version, std::string_view bytes, Deadline deadline) override;

  // For health checks: takes and releases the lock that every mutation needs. It needs no right to write.
  // Returns true if another session keeps the lock for more than 2 s, and false after any other result.
  bool are_writes_blocked(Deadline deadline);

 private:
  // Mode of the tree-wide lock. Removes and renames take it exclusively, so that no file is created below a directory
  // that is being removed or moved.
  enum class TreeLock : uint8_t { shared, exclusive };
  static constexpr int kMaxAttempts = 16;  // for operations that fail with a conflict

  SqlFileSystem(const SqlConfig& config, const Clock& clock, const Dialect& dialect, const sql::PoolConfig& pool,
                sql::Pool::Open open)
      : config_(config), clock_(clock), dialect_(dialect), pool_(pool, std::move(open)) {}

  Deadline busy_deadline(Deadline deadline) const {
    return Deadline::earlier(deadline, Deadline::in_ms(config_.busy_timeout_ms));
  }
  // Creates or migrates the tables, and sets the traits that depend on the database.
  Result<void> prepare_database();
  // Repeats a failed `attempt(bool& conflict)`. A lock conflict (would_block) is retried until busy_deadline().
  // Any other failure is retried only if the attempt set `conflict`, up to kMaxAttempts attempts.
  // A conflict or would_block that is not retried goes through conflict_to_timeout(); other errors are returned as is.
  template <typename Attempt>
  auto with_retries(const Context& ctx, const Attempt& attempt);
  // Runs `operation` without a transaction, and retries it on conflicts.
  template <typename Operation>
  std::invoke_result_t<Operation, FileTable&> query(const Context& ctx, Operation operation);
  // Runs `operation` in a transaction and commits if it succeeds. Retries the transaction on conflicts.
  template <typename Operation>
  std::invoke_result_t<Operation, FileTable&> transact(const Context& ctx, TreeLock tree_lock, Operation operation);

  // Runs one statement outside a transaction, and retries it on conflicts other than a duplicate key.
  Result<sql::QueryResult> run_alone(std::string_view statement, std::span<const sql::Param> params, Deadline deadline);

  // Runs Dialect::end_stalled_sessions. Returns whether it has found a session.
  bool end_stalled_sessions(Deadline deadline);

  // Converts a conflict that outlasted all retries into a timeout.
  static Error conflict_to_timeout(Error error);

  Result<void> check_size(uint64_t size) const;
  // Calls `apply` for each item, with up to 256 items per transaction.
  template <typename Item, typename Apply>
  std::vector<Result<WriteResult>> in_transactions(const Context& ctx, std::span<const Item> items, const Apply& apply);
  Result<WriteResult> copy_in(FileTable& table, PathView from, PathView to) const;
  Result<WriteResult> write_in(FileTable& table, PathView path, std::string_view data, uint64_t offset,
                               WriteFlag flag) const;

  const SqlConfig config_;
  const Clock& clock_;
  const Dialect& dialect_;
  FileSystemTraits traits_;
  sql::Pool pool_;
};

template <typename Attempt>
auto SqlFileSystem::with_retries(const Context& ctx, const Attempt& attempt) {
  const Deadline busy_end = busy_deadline(ctx.deadline);
  for (int conflicts = 0;;) {
    bool conflict = false;
    auto result = attempt(conflict);
    if (result) return result;
    if (result.error().code == ErrorCode::would_block) {
      if (config_.database == SqlConfig::Database::sqlite) conflict = false;
      if (end_stalled_sessions(ctx.deadline)) conflict = true;
      if (sql::may_retry_busy(busy_end)) continue;  // pauses first; does not count toward kMaxAttempts
    } else if (!conflict) {
      return result;  // an ordinary error, such as not_found
    }
    if (conflict && ++conflicts < kMaxAttempts && !ctx.deadline.expired() && !is_interrupted()) continue;
    // A conflict or would_block that may not be retried, or whose retries are exhausted.
    result = std::unexpected(conflict_to_timeout(std::move(result.error())));
    return result;
  }
}

template <typename Operation>
std::invoke_result_t<Operation, FileTable&> SqlFileSystem::query(const Context& ctx, Operation operation) {
  return with_retries(ctx, [&](bool& conflict) -> std::invoke_result_t<Operation, FileTable&> {
    auto connection = pool_.take(ctx.deadline, /*for_writing=*/false);
    if (!connection) return std::unexpected(std::move(connection.error()));
    FileTable table(**connection, dialect_, ctx.deadline);
    auto result = operation(table);
    conflict = table.had_conflict();
    return result;
  });
}

template <typename Operation>
std::invoke_result_t<Operation, FileTable&> SqlFileSystem::transact(const Context& ctx, TreeLock tree_lock,
                                                                    Operation operation) {
  return with_retries(ctx, [&](bool& conflict) -> std::invoke_result_t<Operation, FileTable&> {
    auto connection = pool_.take(ctx.deadline, /*for_writing=*/true);
    if (!connection) return std::unexpected(std::move(connection.error()));
    const std::string_view begin = tree_lock == TreeLock::shared ? dialect_.begin : dialect_.begin_exclusive;
    auto transaction = sql::Transaction::begin(**connection, begin, ctx.deadline);
    if (!transaction) {
      conflict = transaction.error().code == ErrorCode::network;  // a stale connection
      return std::unexpected(std::move(transaction.error()));
    }
    FileTable table(**connection, dialect_, ctx.deadline);
    auto result = operation(table);
    conflict = table.had_conflict();
    if (!result) return result;
    if (Result<void> held = check_lock(ctx); !held) return std::unexpected(std::move(held.error()));
    auto committed = transaction->commit(Deadline::earlier(ctx.deadline, lock_deadline(ctx)));
    if (committed) return result;
    conflict = committed.error().code == ErrorCode::would_block;
    return std::unexpected(std::move(committed.error()));
  });
}

}  // namespace ragfs

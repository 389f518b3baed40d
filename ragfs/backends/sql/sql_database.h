// SqlDatabase: the connections of one sqlfs. It runs queries and transactions, and repeats them after conflicts.
//
// A conflict is a failure after which the whole operation can safely be repeated: a lock conflict or deadlock, a
// duplicate key from a concurrent insert, or a connection that was lost before COMMIT was sent.
//
// Thread-safety: all methods may be called from any thread; they share a bounded connection pool.
#pragma once

#include <memory>
#include <type_traits>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/backends/sql/file_table.h"
#include "ragfs/backends/sql/sql_config.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/sql/pool.h"
#include "ragfs/clients/sql/sqlite_connection.h"
#include "ragfs/fs/lock_expiry.h"

namespace ragfs {

// Mode of the tree-wide lock. Removes and renames take it exclusively, so that no file is created below a directory
// that is being removed or moved.
enum class TreeLock : uint8_t { shared, exclusive };

class SqlDatabase {
 public:
  // Connects and creates or migrates the tables. Errors: config, and those of the database.
  static Result<std::unique_ptr<SqlDatabase>> open(const SqlConfig& config);

  // The traits that depend on the database: its identity, and what a commit survives.
  const FileSystemTraits& traits() const { return traits_; }
  const Dialect& dialect() const { return dialect_; }
  bool is_embedded() const { return config_.database == SqlConfig::Database::sqlite; }

  // Runs `operation` without a transaction, and retries it on conflicts.
  template <typename Operation>
  std::invoke_result_t<Operation, FileTable&> query(const Context& ctx, Operation operation);
  // Runs `operation` in a transaction and commits if it succeeds. Retries the transaction on conflicts.
  template <typename Operation>
  std::invoke_result_t<Operation, FileTable&> transact(const Context& ctx, TreeLock tree_lock, Operation operation);

  // Runs one statement outside a transaction, and retries it on conflicts other than a duplicate key.
  Result<sql::QueryResult> run_alone(std::string_view statement, std::span<const sql::Param> params, Deadline deadline);

  // For health checks: takes and releases the lock that every mutation needs. It needs no right to write.
  // Returns true if another session keeps the lock for more than 2 s, and false after any other result.
  bool are_writes_blocked(Deadline deadline);
  // SQLite only: syncs all commits. Errors: would_block if the database stays busy.
  Result<void> checkpoint(Deadline deadline);

 private:
  static constexpr int kMaxAttempts = 16;  // for operations that fail with a conflict

  SqlDatabase(const SqlConfig& config, const Dialect& dialect, const sql::PoolConfig& pool, sql::Pool::Open open)
      : config_(config), dialect_(dialect), pool_(pool, std::move(open)) {}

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
  // Runs Dialect::end_stalled_sessions. Returns whether it has found a session.
  bool end_stalled_sessions(Deadline deadline);
  // Converts a conflict that outlasted all retries into a timeout.
  static Error conflict_to_timeout(Error error);

  const SqlConfig config_;
  const Dialect& dialect_;
  FileSystemTraits traits_;
  sql::Pool pool_;
};

template <typename Attempt>
auto SqlDatabase::with_retries(const Context& ctx, const Attempt& attempt) {
  const Deadline busy_end = busy_deadline(ctx.deadline);
  for (int conflicts = 0;;) {
    bool conflict = false;
    auto result = attempt(conflict);
    if (result) return result;
    if (result.error().code == ErrorCode::would_block) {
      if (is_embedded()) conflict = false;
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
std::invoke_result_t<Operation, FileTable&> SqlDatabase::query(const Context& ctx, Operation operation) {
  return with_retries(ctx, [&](bool& conflict) -> std::invoke_result_t<Operation, FileTable&> {
    RAGFS_ASSIGN_OR_RETURN(auto connection, pool_.take(ctx.deadline, /*for_writing=*/false));
    FileTable table(*connection, dialect_, ctx.deadline);
    auto result = operation(table);
    conflict = table.had_conflict();
    return result;
  });
}

template <typename Operation>
std::invoke_result_t<Operation, FileTable&> SqlDatabase::transact(const Context& ctx, TreeLock tree_lock,
                                                                  Operation operation) {
  return with_retries(ctx, [&](bool& conflict) -> std::invoke_result_t<Operation, FileTable&> {
    RAGFS_ASSIGN_OR_RETURN(auto connection, pool_.take(ctx.deadline, /*for_writing=*/true));
    const std::string_view begin = tree_lock == TreeLock::shared ? dialect_.begin : dialect_.begin_exclusive;
    auto transaction = sql::Transaction::begin(*connection, begin, ctx.deadline);
    if (!transaction) {
      conflict = transaction.error().code == ErrorCode::network;  // a stale connection
      return std::unexpected(std::move(transaction.error()));
    }
    FileTable table(*connection, dialect_, ctx.deadline);
    auto result = operation(table);
    conflict = table.had_conflict();
    if (!result) return result;
    RAGFS_RETURN_IF_ERROR(check_lock(ctx));
    auto committed = transaction->commit(Deadline::earlier(ctx.deadline, lock_deadline(ctx.locks)));
    if (committed) return result;
    conflict = committed.error().code == ErrorCode::would_block;
    return std::unexpected(std::move(committed.error()));
  });
}

}  // namespace ragfs

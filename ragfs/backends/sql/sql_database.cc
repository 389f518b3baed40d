#include "ragfs/backends/sql/sql_database.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/features.h"
#include "ragfs/base/range_check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_text.h"
#include "ragfs/clients/sql/sqlite_connection.h"

#if RAGFS_WITH_MARIADB
#include "ragfs/clients/sql/mariadb_connection.h"
#endif
#if RAGFS_WITH_POSTGRES
#include "ragfs/clients/sql/postgres_connection.h"
#endif

namespace ragfs {
namespace {

using Database = SqlConfig::Database;

constexpr uint64_t kMaxFileBytes = 1ULL << 30;
// How long a COMMIT that got no response is assumed to be able to reach the server (late_apply_bound_ms).
constexpr int64_t kLateCommitMs = 60'000;

Result<std::unique_ptr<sql::Connection>> open_sqlite(const SqlConfig& config, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(auto opened, sql::SqliteConnection::open({config.db_path, config.busy_timeout_ms}));
  auto ready = opened->script(
      fmt::format("PRAGMA journal_mode = WAL; {}", sql::synchronous_pragma(config.durability == Durability::sync)),
      deadline);
  // A user who may only read the file cannot change its journal mode, and does not need to.
  if (!ready && ready.error().code != ErrorCode::read_only) return std::unexpected(std::move(ready.error()));
  return std::unique_ptr<sql::Connection>(std::move(opened));
}

Result<sql::Pool::Open> connector(const SqlConfig& config) {
  if (config.database == Database::sqlite) {
    SqlConfig sqlite = config;
    sqlite.db_path = sql::absolute_sqlite_path(config.db_path);
    return [sqlite](Deadline deadline) { return open_sqlite(sqlite, deadline); };
  }
  sql::ServerAddress server = config.server;
  // A longer busy_timeout_ms is divided into equal waits, which with_retries() repeats.
  const int64_t waits = std::max<int64_t>(1, (config.busy_timeout_ms + sql::kMaxLockWaitMs - 1) / sql::kMaxLockWaitMs);
  server.lock_timeout_ms = config.busy_timeout_ms / waits;
#if RAGFS_WITH_POSTGRES
  if (config.database == Database::postgresql) {
    server.sync_commits = config.durability == Durability::sync;
    return [server](Deadline deadline) { return sql::PostgresConnection::open(server, deadline); };
  }
#endif
#if RAGFS_WITH_MARIADB
  if (config.database == Database::mariadb) {
    return [server](Deadline deadline) { return sql::MariadbConnection::open(server, deadline); };
  }
#endif
  return (config.database == Database::postgresql ? feature::kPostgres : feature::kMariadb).missing();
}

const Dialect& dialect_of(Database database) {
  if (database == Database::sqlite) return kSqliteDialect;
  return database == Database::postgresql ? kPostgresDialect : kMariadbDialect;
}

// Creates or migrates the tables, and returns the backend identity.
Result<std::string> prepare(const SqlConfig& config, sql::Connection& connection) {
  if (config.database == Database::sqlite) return prepare_sqlite(connection, config.db_path);
  return config.database == Database::postgresql ? prepare_postgres(connection) : prepare_mariadb(connection);
}

// Records in `traits` what a commit on `connection` survives.
Result<void> probe_durability(const SqlConfig& config, sql::Connection& connection, FileSystemTraits& traits) {
  if (config.database == Database::sqlite) {
    // The order is none < atomic < sync. A database file in WAL mode provides at least `atomic`.
    traits.guarantees.durability =
        traits.process_local ? Durability::none : std::max(config.durability, Durability::atomic);
    return {};
  }
  const bool postgres = config.database == Database::postgresql;
  // CONCAT() converts the numeric setting to text.
  RAGFS_ASSIGN_OR_RETURN(
      const auto result,
      connection.run(postgres ? "SELECT current_setting('fsync'), current_setting('synchronous_commit')"
                              : "SELECT CONCAT(@@innodb_flush_log_at_trx_commit, '')",
                     {}, Deadline::never()));
  const sql::Row& row = result.rows.front();
  traits.guarantees.durability = Durability::sync;
  if (postgres && row[0].text == "off") {
    traits.guarantees.durability = Durability::none;
    traits.guarantees.durability_limit = "the PostgreSQL server runs with fsync=off";
  } else if (postgres && row[1].text == "off" && config.durability != Durability::sync) {
    // With durability `sync`, PostgresConnection::begin() turns synchronous_commit on for each transaction.
    traits.guarantees.durability = Durability::atomic;
    traits.guarantees.durability_limit = "the PostgreSQL session runs with synchronous_commit=off";
  } else if (!postgres && (row[0].text == "0" || row[0].text == "2")) {
    traits.guarantees.durability = Durability::atomic;
    traits.guarantees.durability_limit =
        fmt::format("the server runs with innodb_flush_log_at_trx_commit={}", row[0].text);
  }
  return {};
}

}  // namespace

Result<void> SqlConfig::validate() const {
  if (address_has_credentials(server.host) || url_has_credentials(server.database) || url_has_credentials(db_path)) {
    return fail(ErrorCode::config, "host, database or db_path contains credentials; set user and password instead");
  }
  RAGFS_RETURN_IF_ERROR(require_in_range("busy_timeout_ms", busy_timeout_ms, 0, INT32_MAX));
  RAGFS_RETURN_IF_ERROR(require_in_range("stall_timeout_ms", server.stall_timeout_ms, 1, INT32_MAX));
  RAGFS_RETURN_IF_ERROR(require_in_range("max_file_bytes", max_file_bytes, 1, kMaxFileBytes));
  // Checks only pool_size. open() chooses the real number of writers.
  return sql::PoolConfig{.connections = pool_size, .writers = 1}.validate();
}

Result<std::unique_ptr<SqlDatabase>> SqlDatabase::open(const SqlConfig& config) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  RAGFS_ASSIGN_OR_RETURN(auto connect, connector(config));
  const bool embedded = config.database == Database::sqlite;
  const bool in_memory = embedded && config.db_path == ":memory:";
  // SQLite allows one writer at a time. Each connection to ":memory:" would get a separate database.
  const int64_t connections = in_memory ? 1 : config.pool_size;
  // Writers that wait for a lock must leave a connection for reads.
  const int64_t writers = embedded ? 1 : std::max<int64_t>(1, connections - std::max<int64_t>(1, connections / 4));
  const sql::PoolConfig pool{.connections = connections,
                             .writers = writers,
                             .embedded = embedded,
                             .reconnect_ms = embedded ? 0 : config.server.stall_timeout_ms};
  const Dialect& dialect = dialect_of(config.database);
  std::unique_ptr<SqlDatabase> db(new SqlDatabase(config, dialect, pool, std::move(connect)));
  db->traits_.process_local = in_memory;
  db->traits_.guarantees.late_apply_bound_ms = embedded ? 0 : kLateCommitMs;
  auto prepared = sql::retry_while_busy(db->busy_deadline(Deadline::never()), [&] { return db->prepare_database(); });
  RAGFS_RETURN_IF_ERROR(prepared);
  return db;
}

Result<void> SqlDatabase::prepare_database() {
  RAGFS_ASSIGN_OR_RETURN(auto connection, pool_.take(Deadline::never(), /*for_writing=*/true));
  RAGFS_ASSIGN_OR_RETURN(auto identity, prepare(config_, *connection));
  traits_.identity = std::move(identity);
  return probe_durability(config_, *connection, traits_);
}

bool SqlDatabase::end_stalled_sessions(Deadline deadline) {
  if (dialect_.end_stalled_sessions.empty() || deadline.expired()) return false;
  auto connection = pool_.take(deadline, /*for_writing=*/false);
  if (!connection) return false;
  const sql::Param silence_ms = sql::kMaxSilenceMs;
  const auto ended = (*connection)->run(dialect_.end_stalled_sessions, {&silence_ms, 1}, deadline);
  return ended && !ended->rows.empty();
}

bool SqlDatabase::are_writes_blocked(Deadline deadline) {
  constexpr int64_t kBlockedAfterMs = 2'000;
  const Result<void> locked = sql::retry_while_busy(Deadline::in_ms(kBlockedAfterMs), [&]() -> Result<void> {
    // With a server, blocked writers may hold all connections that are lent for writing.
    RAGFS_ASSIGN_OR_RETURN(auto connection, pool_.take(deadline, /*for_writing=*/is_embedded()));
    return drop_value(sql::Transaction::begin(*connection, dialect_.begin, deadline));
  });
  return !locked && locked.error().code == ErrorCode::would_block && !end_stalled_sessions(deadline);
}

Result<void> SqlDatabase::checkpoint(Deadline deadline) {
  return sql::retry_while_busy(busy_deadline(deadline), [&]() -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(auto connection, pool_.take(deadline, /*for_writing=*/true));
    // A checkpoint syncs the log, and then the database.
    RAGFS_ASSIGN_OR_RETURN(const auto result, connection->run("PRAGMA wal_checkpoint(FULL)", {}, deadline));
    // The first column is 0 if the checkpoint completed, and 1 if another connection blocked it.
    if (result.rows.front().front().number == 0) return {};
    return fail(ErrorCode::would_block, "the database is busy");
  });
}

Result<sql::QueryResult> SqlDatabase::run_alone(std::string_view statement, std::span<const sql::Param> params,
                                                Deadline deadline) {
  return with_retries(Context{.deadline = deadline}, [&](bool& conflict) -> Result<sql::QueryResult> {
    RAGFS_ASSIGN_OR_RETURN(auto connection, pool_.take(deadline, /*for_writing=*/false));
    Result<sql::QueryResult> result = connection->run(statement, params, deadline);
    conflict = !result && (result.error().code == ErrorCode::would_block || result.error().code == ErrorCode::network);
    return result;
  });
}

// Here already_exists is a duplicate key: a concurrent transaction inserted the same path first.
Error SqlDatabase::conflict_to_timeout(Error error) {
  if (error.code != ErrorCode::would_block && error.code != ErrorCode::already_exists) return error;
  return {ErrorCode::timeout, error.message + " (too many conflicts with concurrent writers; retry later)",
          error.sys_errno};
}

}  // namespace ragfs

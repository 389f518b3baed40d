// How a sqlfs comes to its database.
#include <fmt/format.h>

#include <utility>

#include "ragfs/backends/sql/sql_file_system.h"
#include "ragfs/base/features.h"
#include "ragfs/sql/sqlite_connection.h"

#if RAGFS_WITH_MARIADB
#include "ragfs/sql/mariadb_connection.h"
#endif
#if RAGFS_WITH_POSTGRES
#include "ragfs/sql/postgres_connection.h"
#endif

namespace ragfs {
namespace {

using Database = SqlConfig::Database;

constexpr uint64_t kMostFileBytes = 1ULL << 30;
// A COMMIT that got no answer may have been on its way: as long as the server's address takes to be given up.
constexpr int64_t kLateCommit_ms = 60'000;

Result<std::unique_ptr<sql::Connection>> open_sqlite(const SqlConfig& config, Deadline deadline) {
  auto opened = sql::SqliteConnection::open({config.db_path, config.busy_timeout_ms});
  if (!opened) return std::unexpected(std::move(opened.error()));
  auto ready = (*opened)->script("PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL", deadline);
  if (!ready) return std::unexpected(std::move(ready.error()));
  return std::unique_ptr<sql::Connection>(std::move(*opened));
}

Result<sql::Pool::Open> connector(const SqlConfig& config) {
  if (config.database == Database::sqlite) {
    SqlConfig sqlite = config;
    sqlite.db_path = sql::absolute_sqlite_path(config.db_path);
    return [sqlite](Deadline deadline) { return open_sqlite(sqlite, deadline); };
  }
  sql::ServerAddress server = config.server;
  server.lock_timeout_ms = config.busy_timeout_ms;
#if RAGFS_WITH_POSTGRES
  if (config.database == Database::postgresql) {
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

Result<std::string> prepare(const SqlConfig& config, sql::Connection& connection) {
  if (config.database == Database::sqlite) return prepare_sqlite(connection, config.db_path);
  return config.database == Database::postgresql ? prepare_postgres(connection) : prepare_mariadb(connection);
}

}  // namespace

Result<void> SqlConfig::validate() const {
  if (busy_timeout_ms < 0 || busy_timeout_ms > INT32_MAX) {
    return fail(ErrorCode::config,
                fmt::format("busy_timeout_ms: {} is not allowed; 0 to {} is", busy_timeout_ms, INT32_MAX));
  }
  if (max_file_bytes < 1 || max_file_bytes > kMostFileBytes) {
    return fail(ErrorCode::config,
                fmt::format("max_file_bytes: {} is not allowed; 1 to {} is", max_file_bytes, kMostFileBytes));
  }
  return sql::PoolConfig{.connections = pool_size, .writers = 1}.validate();
}

Result<std::unique_ptr<SqlFileSystem>> SqlFileSystem::open(const SqlConfig& config, const Clock& clock) {
  if (auto valid = config.validate(); !valid) return std::unexpected(std::move(valid.error()));
  auto connect = connector(config);
  if (!connect) return std::unexpected(std::move(connect.error()));
  const bool embedded = config.database == Database::sqlite;
  const bool in_memory = embedded && config.db_path == ":memory:";
  // SQLite has one writer at a time; and each connection to ":memory:" would have a database of its own.
  const int64_t connections = in_memory ? 1 : config.pool_size;
  const sql::PoolConfig pool{.connections = connections, .writers = embedded ? 1 : connections, .embedded = embedded};
  const Dialect& dialect = dialect_of(config.database);
  std::unique_ptr<SqlFileSystem> fs(new SqlFileSystem(config, clock, dialect, pool, *std::move(connect)));
  auto first = fs->pool_.take(Deadline::never(), true);
  if (!first) return std::unexpected(std::move(first.error()));
  auto identity = prepare(config, **first);
  if (!identity) return std::unexpected(std::move(identity.error()));
  fs->traits_.type = "sqlfs";
  fs->traits_.identity = std::move(*identity);
  fs->traits_.listings_prove_absence = true;
  fs->traits_.listings_tell_versions = true;
  fs->traits_.process_local = in_memory;
  fs->traits_.late_apply_bound_ms = embedded ? 0 : kLateCommit_ms;
  return fs;
}

}  // namespace ragfs

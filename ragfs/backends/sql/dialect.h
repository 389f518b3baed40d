// Dialect: the SQL fragments that differ between SQLite, PostgreSQL and MariaDB. Also declares the functions that
// create or migrate the sqlfs schema in each of them.
//
// The tree lock is one database-wide lock, held until the transaction ends; it is unrelated to path locks. Every
// mutation takes it. Removes and renames take it exclusively, so that no file is created below a directory that is
// being removed or moved.
//
// Thread-safety: the dialects are constants. The functions need exclusive use of their connection.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "ragfs/clients/sql/connection.h"
#include "ragfs/path.h"

namespace ragfs {

struct Dialect {
  std::string_view begin;            // starts a transaction with the tree lock in shared mode
  std::string_view begin_exclusive;  // starts a transaction with the tree lock in exclusive mode
  std::string_view lock_row;         // suffix of a SELECT that locks the selected row
  // Expression that replaces a prefix of `path`. Parameters: the new prefix, and the 1-based position of the remainder.
  std::string_view moved_path;
  std::string_view path_bytes;  // expression for the length of `path` in bytes
  bool counts_bytes = false;    // string positions in SQL count bytes if true, characters if false
  size_t max_path_bytes = kMaxPathBytes;
  // Ends the sessions that hold the tree lock and whose client is silent, and returns a row for each. Parameter: the
  // length of the silence in milliseconds. Empty if the server's own timeouts cover all such sessions.
  std::string_view end_stalled_sessions = {};
  // Text expression for StoredEpoch::incarnation. It needs no privilege, and waits for no lock.
  std::string_view incarnation = {};
};

extern const Dialect kSqliteDialect;
extern const Dialect kPostgresDialect;
extern const Dialect kMariadbDialect;

// Each function creates or migrates the tables and returns the backend identity. It stays the same after a restart or a
// failover, so a copy of a whole server has it too; only Dialect::incarnation tells them apart.
// Errors: those of the connection; config if the table `files` was not created by sqlfs.
Result<std::string> prepare_sqlite(sql::Connection& connection, const std::string& db_path);
Result<std::string> prepare_postgres(sql::Connection& connection);
Result<std::string> prepare_mariadb(sql::Connection& connection);

// Called by each prepare_*(): inserts the root row and the tree ID if they are missing. Returns the tree ID, a random
// UUID that becomes part of the backend identity.
Result<std::string> initialize_tree(sql::Connection& connection);

}  // namespace ragfs

// Dialect: the words in which databases differ, where the statements of FileTable use them.
//
// Also how each database is made ready: its tables, and those of earlier versions brought up to date.
// Thread-safety: constants and pure functions; a connection belongs to one thread.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "ragfs/path.h"
#include "ragfs/clients/sql/connection.h"

namespace ragfs {

struct Dialect {
  std::string_view begin;        // a transaction beside others that add and rewrite files
  std::string_view begin_alone;  // one that nobody else changes the tree beside
  std::string_view lock_row;     // after a SELECT of a row that is changed next
  std::string_view moved_path;   // a row's path with another beginning; takes the beginning, and where the rest starts
  std::string_view path_bytes;   // length of a row's path
  bool counts_bytes = false;     // positions in a path are bytes; else characters
  size_t max_path_bytes = kMaxPathBytes;
};

extern const Dialect kSqliteDialect;
extern const Dialect kPostgresDialect;
extern const Dialect kMariadbDialect;

// Each makes the tables or brings them up to date, and returns what names this very data. Errors: those of the
// connection; config when the table `files` is somebody else's.
Result<std::string> prepare_sqlite(sql::Connection& connection, const std::string& db_path);
Result<std::string> prepare_postgres(sql::Connection& connection);
Result<std::string> prepare_mariadb(sql::Connection& connection);

// What they have in common once the tables are there: the row of the root, and an id that the tree keeps.
Result<std::string> begin_tree(sql::Connection& connection);

}  // namespace ragfs

// The sqlfs schema for SQLite: the upstream table `files` with additional columns. Upstream names the columns in all
// its statements, so both implementations can use one file, even concurrently:
// - `dir` is `path` up to its last '/'. It is generated, so rows that upstream inserts appear in listings.
// - `version` changes with the content. It has a random default, and a trigger renews it if an UPDATE does not.
// - `parts` is the `owner` of a large file's rows in `file_parts`, or 0 if the content is in `data`. A trigger deletes
//   those rows if upstream overwrites the file.
// - `mod_nanos` is the fractional part of `mod_time`, which is in seconds.
// `data` is the last column, so that reading metadata does not load the overflow pages of a large file.
//
// The table `file_tree` has one row, with the key `one` = 1. It holds the tree ID, a random UUID (initialize_tree()).
#include <fmt/format.h>
#include <sys/stat.h>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

using sql::Connection;

// In `dir`, replace() yields all characters of the path except '/', so rtrim() strips everything after the last '/'.
// random() is halved because abs() fails on the smallest 64-bit integer.
constexpr std::string_view kFilesTable = R"sql(
CREATE TABLE files (
  path TEXT PRIMARY KEY,
  is_dir INTEGER NOT NULL,
  mode INTEGER NOT NULL,
  size INTEGER NOT NULL,
  mod_time INTEGER NOT NULL,
  mod_nanos INTEGER NOT NULL DEFAULT 0,
  version INTEGER NOT NULL DEFAULT (abs(random() / 2)),
  parts INTEGER NOT NULL DEFAULT 0,
  dir TEXT GENERATED ALWAYS AS (rtrim(path, replace(path, '/', ''))) VIRTUAL,
  data BLOB
);
CREATE INDEX files_by_dir ON files (dir);
CREATE INDEX files_in_parts ON files (parts) WHERE parts <> 0;
CREATE TRIGGER files_version AFTER UPDATE OF mode, size, mod_time, data ON files WHEN NEW.version = OLD.version
BEGIN
  UPDATE files SET version = abs(random() / 2), mod_nanos = 0 WHERE path = NEW.path;
END;
CREATE TRIGGER files_parts AFTER UPDATE OF data ON files WHEN OLD.parts <> 0 AND NEW.parts = OLD.parts
BEGIN
  DELETE FROM file_parts WHERE owner = OLD.parts;
  UPDATE files SET parts = 0 WHERE path = NEW.path;
END;
)sql";

// Runs at every start. The DELETE removes the parts that upstream leaves behind when it deletes a large file.
constexpr std::string_view kAuxiliaryTables = R"sql(
CREATE TABLE IF NOT EXISTS file_parts (
  owner INTEGER NOT NULL, part INTEGER NOT NULL, data BLOB NOT NULL, PRIMARY KEY (owner, part));
CREATE TABLE IF NOT EXISTS file_tree (one INTEGER PRIMARY KEY, id TEXT NOT NULL);
DELETE FROM file_parts WHERE owner NOT IN (SELECT parts FROM files WHERE parts <> 0);
)sql";

constexpr std::string_view kMigrateUpstreamRows = R"sql(
INSERT INTO files (path, is_dir, mode, size, mod_time, data)
  SELECT path, is_dir, mode, size, mod_time, data FROM files_before;
DROP TABLE files_before;
)sql";

Result<std::string> columns_of_files(Connection& connection, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const auto result,
                         connection.run("SELECT name FROM pragma_table_xinfo('files')", {}, deadline));
  std::string columns;
  for (const sql::Row& row : result.rows) columns += fmt::format(" {} ", row.front().text);
  return columns;
}

Result<void> create_or_migrate_files_table(Connection& connection, const std::string& db_path, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const auto columns, columns_of_files(connection, deadline));
  if (columns.empty()) return connection.script(kFilesTable, deadline);
  const auto has = [&](std::string_view name) { return columns.find(fmt::format(" {} ", name)) != std::string::npos; };
  if (has("version") && has("dir") && has("parts")) return {};
  for (const std::string_view name : {"path", "is_dir", "mode", "size", "mod_time", "data"}) {
    if (has(name)) continue;
    return fail(ErrorCode::config,
                fmt::format("{}: its table `files` has no column `{}`, so it was not created by sqlfs", db_path, name));
  }
  // Migrate an upstream table by copying it. ADD COLUMN would put the new columns after `data`.
  for (const std::string_view step :
       {std::string_view("ALTER TABLE files RENAME TO files_before"), kFilesTable, kMigrateUpstreamRows}) {
    RAGFS_RETURN_IF_ERROR(connection.script(step, deadline));
  }
  return {};
}

// Returns the tree ID.
Result<std::string> create_or_migrate_tree(Connection& connection, const std::string& db_path) {
  const Deadline deadline = Deadline::never();
  RAGFS_ASSIGN_OR_RETURN(auto transaction,
                         sql::Transaction::begin(connection, kSqliteDialect.begin_exclusive, deadline));
  RAGFS_RETURN_IF_ERROR(create_or_migrate_files_table(connection, db_path, deadline));
  RAGFS_RETURN_IF_ERROR(connection.script(kAuxiliaryTables, deadline));
  auto id = initialize_tree(connection);
  if (!id) return id;
  RAGFS_RETURN_IF_ERROR(transaction.commit(deadline));
  return id;
}

}  // namespace

const Dialect kSqliteDialect = {
    .begin = "BEGIN IMMEDIATE",
    .begin_exclusive = "BEGIN IMMEDIATE",
    .lock_row = "",
    .moved_path = "? || substr(path, ?)",
    .path_bytes = "length(CAST(path AS BLOB))",
};

Result<std::string> prepare_sqlite(Connection& connection, const std::string& db_path) {
  auto id = create_or_migrate_tree(connection, db_path);
  // A read-only file is usable if its schema is complete.
  if (!id && id.error().code == ErrorCode::read_only) {
    if (auto existing = initialize_tree(connection)) id = std::move(existing);
  }
  if (!id) return id;
  // A copy of the file has the same tree ID but may diverge, so the identity includes the device and inode.
  struct stat file{};
  if (::stat(db_path.c_str(), &file) != 0) return fmt::format("sqlite:{}", *id);
  return fmt::format("sqlite:{}:{}:{}", *id, file.st_dev, file.st_ino);
}

}  // namespace ragfs

// The sqlfs schema for MariaDB and MySQL. sqlite_schema.cc describes the columns. Here, paths are binary strings.
#include <fmt/format.h>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

// In `dir`, SUBSTRING_INDEX() yields the last component, so LEFT() keeps the path up to and including the last '/'.
constexpr std::string_view kMariadbTables = R"sql(
CREATE TABLE IF NOT EXISTS files (
  path VARBINARY(2048) NOT NULL PRIMARY KEY,
  is_dir BIGINT NOT NULL,
  mode BIGINT NOT NULL,
  size BIGINT NOT NULL,
  mod_time BIGINT NOT NULL,
  mod_nanos BIGINT NOT NULL DEFAULT 0,
  version BIGINT NOT NULL DEFAULT 0,
  parts BIGINT NOT NULL DEFAULT 0,
  dir VARBINARY(2048) GENERATED ALWAYS AS
    (LEFT(path, LENGTH(path) - LENGTH(SUBSTRING_INDEX(path, '/', -1)))) STORED,
  data LONGBLOB,
  KEY files_by_dir (dir),
  KEY files_in_parts (parts)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;
CREATE TABLE IF NOT EXISTS file_parts (
  owner BIGINT NOT NULL, part BIGINT NOT NULL, data LONGBLOB NOT NULL, PRIMARY KEY (owner, part)) ENGINE = InnoDB;
CREATE TABLE IF NOT EXISTS file_tree (one BIGINT PRIMARY KEY, id VARBINARY(512) NOT NULL) ENGINE = InnoDB
)sql";

// Assign a new version to rows that other programs write. Failure to create the triggers is ignored, because the server
// may not support them or the user may lack the privilege. The mask makes the unsigned UUID_SHORT() fit a BIGINT.
constexpr std::string_view kTriggers[] = {
    "CREATE TRIGGER files_inserted BEFORE INSERT ON files FOR EACH ROW "
    "SET NEW.version = IF(NEW.version = 0, UUID_SHORT() & 0x7fffffffffffffff, NEW.version)",
    "CREATE TRIGGER files_updated BEFORE UPDATE ON files FOR EACH ROW "
    "SET NEW.version = IF(NEW.version = OLD.version, UUID_SHORT() & 0x7fffffffffffffff, NEW.version)"};

// The location of the data, the creation time of the table, and the server. The upper bits of UUID_SHORT() are the
// server's ID and start time; only MariaDB executes that comment. TiDB's servers are left out, because they hold no
// data and each connection may reach another one. Their @@datadir is the address of the cluster.
constexpr std::string_view kMariadbIncarnation = R"sql(CONCAT_WS(':', @@datadir,
  (SELECT UNIX_TIMESTAMP(CREATE_TIME) FROM information_schema.TABLES
    WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = 'files'),
  IF(VERSION() LIKE '%-TiDB-%', NULL, CONCAT_WS(':', @@hostname, @@port /*M! , UUID_SHORT() >> 24 */))))sql";

}  // namespace

// The tree lock (dialect.h) is row 1 of `file_tree`. max_path_bytes follows from InnoDB's 3,072-byte key limit.
const Dialect kMariadbDialect = {
    .begin = "START TRANSACTION; SELECT id FROM file_tree WHERE one = 1 LOCK IN SHARE MODE",
    .begin_exclusive = "START TRANSACTION; SELECT id FROM file_tree WHERE one = 1 FOR UPDATE",
    .lock_row = " FOR UPDATE",
    .moved_path = "CONCAT(?, SUBSTR(path, ?))",
    .path_bytes = "LENGTH(path)",
    .counts_bytes = true,
    .max_path_bytes = 2048,
    .incarnation = kMariadbIncarnation,
};

Result<std::string> prepare_mariadb(sql::Connection& connection) {
  const Deadline deadline = Deadline::never();
  // CREATE TABLE IF NOT EXISTS needs the CREATE privilege even if the table exists.
  RAGFS_ASSIGN_OR_RETURN(
      const auto existing,
      connection.run("SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = DATABASE() AND "
                     "TABLE_NAME IN ('files', 'file_parts', 'file_tree')",
                     {}, deadline));
  if (existing.rows.front().front().number < 3) {
    RAGFS_RETURN_IF_ERROR(connection.script(kMariadbTables, deadline));
  }
  RAGFS_ASSIGN_OR_RETURN(
      const auto triggers,
      connection.run("SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = DATABASE() AND "
                     "EVENT_OBJECT_TABLE = 'files'",
                     {}, deadline));
  if (triggers.rows.front().front().number == 0) {
    for (const std::string_view trigger : kTriggers) (void)connection.script(trigger, deadline);
  }
  RAGFS_ASSIGN_OR_RETURN(const auto id, initialize_tree(connection));
  // A copy of the database has the same tree ID. With the name, it can be mounted beside the original.
  RAGFS_ASSIGN_OR_RETURN(const auto name, connection.run("SELECT DATABASE()", {}, deadline));
  return fmt::format("mariadb:{}:{}", id, name.rows.front().front().text);
}

}  // namespace ragfs

// The sqlfs schema for PostgreSQL 12 or later. The columns match sqlite_schema.cc.
#include <fmt/format.h>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

// The tree lock (dialect.h) is an advisory lock with an arbitrary number; such locks are local to a database. READ
// COMMITTED is explicit because a stricter default level would take its snapshot before the lock is granted, and miss
// the commits of the previous holder.
constexpr std::string_view kBegin =
    "BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_advisory_xact_lock_shared(7261676673)";
constexpr std::string_view kBeginExclusive =
    "BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_advisory_xact_lock(7261676673)";

// No timeout of the server ends a session whose client stops while it sends a statement or receives a result.
// pg_locks shows the number of the tree lock in two halves.
constexpr std::string_view kEndStalledSessions = R"sql(
SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid)
WHERE locktype = 'advisory' AND granted AND (classid::bigint << 32) + objid::bigint = 7261676673
  AND datname = current_database() AND application_name = 'ragfs' AND wait_event IN ('ClientRead', 'ClientWrite')
  AND state_change < clock_timestamp() - ? * interval '1 millisecond'
)sql";

// The parts change, in this order, with another server or a restart, a promotion, a recreated database, a recreated or
// truncated table, and a crash that can lose commits. After the crash of one of its processes, the server keeps its
// start time but resets its statistics, which are slow to read before version 15.
// date_part() does not depend on the session's time zone.
constexpr std::string_view kPostgresIncarnation = R"sql(concat_ws(':',
  date_part('epoch', pg_postmaster_start_time()),
  pg_is_in_recovery(),
  (SELECT oid FROM pg_database WHERE datname = current_database()),
  pg_relation_filenode(to_regclass('files')),
  CASE WHEN current_setting('server_version_num')::int >= 150000 OR current_setting('synchronous_commit') = 'off'
    THEN date_part('epoch', pg_stat_get_bgwriter_stat_reset_time()) END))sql";

// random() returns a double in [0, 1). The factor 9e15 is just below 2^53, the limit of exact integers in a double.
constexpr std::string_view kPostgresTables = R"sql(
CREATE TABLE files (
  path TEXT COLLATE "C" PRIMARY KEY,
  is_dir BIGINT NOT NULL,
  mode BIGINT NOT NULL,
  size BIGINT NOT NULL,
  mod_time BIGINT NOT NULL,
  mod_nanos BIGINT NOT NULL DEFAULT 0,
  version BIGINT NOT NULL DEFAULT (random() * 9e15)::bigint,
  parts BIGINT NOT NULL DEFAULT 0,
  dir TEXT COLLATE "C" GENERATED ALWAYS AS (regexp_replace(path, '[^/]*$', '')) STORED,
  data BYTEA
);
CREATE INDEX files_by_dir ON files (dir);
CREATE INDEX files_in_parts ON files (parts) WHERE parts <> 0;
CREATE TABLE file_parts (
  owner BIGINT NOT NULL, part BIGINT NOT NULL, data BYTEA NOT NULL, PRIMARY KEY (owner, part));
CREATE TABLE file_tree (one BIGINT PRIMARY KEY, id TEXT NOT NULL);
CREATE FUNCTION files_version() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  NEW.version := (random() * 9e15)::bigint;
  RETURN NEW;
END $$;
CREATE TRIGGER files_version BEFORE UPDATE OF mode, size, mod_time, data ON files FOR EACH ROW
  WHEN (NEW.version = OLD.version) EXECUTE FUNCTION files_version();
)sql";

// Does nothing, and needs no privilege and no lock, if the tables exist.
Result<void> create_postgres_tables(sql::Connection& connection) {
  const Deadline deadline = Deadline::never();
  const auto find_table = [&] {
    return connection.run("SELECT 1 FROM pg_tables WHERE schemaname = current_schema() AND tablename = 'files'", {},
                          deadline);
  };
  auto found = find_table();
  if (!found || !found->rows.empty()) return drop_value(found);
  RAGFS_ASSIGN_OR_RETURN(auto transaction, sql::Transaction::begin(connection, kBeginExclusive, deadline));
  found = find_table();  // another process may have been first
  if (!found || !found->rows.empty()) return drop_value(found);
  RAGFS_RETURN_IF_ERROR(connection.script(kPostgresTables, deadline));
  return transaction.commit(deadline);
}

}  // namespace

// PostgreSQL limits an index entry to 2,704 bytes, hence max_path_bytes.
const Dialect kPostgresDialect = {
    .begin = kBegin,
    .begin_exclusive = kBeginExclusive,
    .lock_row = " FOR UPDATE",
    .moved_path = "? || substr(path, ?)",
    .path_bytes = "octet_length(path)",
    .max_path_bytes = 2048,
    .end_stalled_sessions = kEndStalledSessions,
    .incarnation = kPostgresIncarnation,
};

Result<std::string> prepare_postgres(sql::Connection& connection) {
  const Deadline deadline = Deadline::never();
  RAGFS_RETURN_IF_ERROR(create_postgres_tables(connection));
  RAGFS_ASSIGN_OR_RETURN(const auto id, initialize_tree(connection));
  // A copy of the database has the same tree ID. With the cluster and the name, it can be mounted beside the original.
  RAGFS_ASSIGN_OR_RETURN(
      const auto location,
      connection.run("SELECT concat(system_identifier, ':', current_database()) FROM pg_control_system()", {},
                     deadline));
  return fmt::format("postgresql:{}:{}", id, location.rows.front().front().text);
}

}  // namespace ragfs

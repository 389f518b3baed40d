// The tables of sqlfs at a PostgreSQL server (12 or later). Columns are those of the SQLite file.
#include <fmt/format.h>

#include "ragfs/backends/sql/dialect.h"

namespace ragfs {
namespace {

// The lock number is ours; it is one for each database of the server. What was committed while we waited for it must be
// seen: a server may have another level as its default, whose snapshot is from before.
constexpr std::string_view kBegin =
    "BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_advisory_xact_lock_shared(7261676673)";
constexpr std::string_view kBeginAlone =
    "BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_advisory_xact_lock(7261676673)";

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

}  // namespace

// An index entry has at most 2,704 bytes.
const Dialect kPostgresDialect = {
    .begin = kBegin,
    .begin_alone = kBeginAlone,
    .lock_row = " FOR UPDATE",
    .moved_path = "? || substr(path, ?)",
    .path_bytes = "octet_length(path)",
    .max_path_bytes = 2048,
};

Result<std::string> prepare_postgres(sql::Connection& connection) {
  const Deadline deadline = Deadline::never();
  auto transaction = sql::Transaction::begin(connection, kBeginAlone, deadline);
  if (!transaction) return std::unexpected(std::move(transaction.error()));
  const auto there = connection.run(
      "SELECT count(*) FROM pg_tables WHERE schemaname = current_schema() AND tablename = 'files'", {}, deadline);
  if (!there) return std::unexpected(there.error());
  if (there->rows.front().front().number == 0) {
    if (auto made = connection.script(kPostgresTables, deadline); !made)
      return std::unexpected(std::move(made.error()));
  }
  if (auto done = transaction->commit(deadline); !done) return std::unexpected(std::move(done.error()));
  const auto id = begin_tree(connection);
  if (!id) return id;
  // A copy of the database has the same id, and is other data as soon as one of them is changed.
  const auto place = connection.run(
      "SELECT system_identifier, (SELECT oid::bigint FROM pg_database WHERE datname = current_database()) "
      "FROM pg_control_system()",
      {}, deadline);
  if (!place) return std::unexpected(place.error());
  return fmt::format("postgresql:{}:{}:{}", *id, place->rows.front()[0].number, place->rows.front()[1].number);
}

}  // namespace ragfs

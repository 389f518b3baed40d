#include "ragfs/runtime/databases/database_image.h"

#include <fmt/format.h>
#include <sqlite3.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/runtime/databases/sql_runner.h"

namespace ragfs {
namespace {

std::unexpected<Error> fail_in_image(sqlite3* database, int code) {
  const bool is_damaged = code == SQLITE_CORRUPT || code == SQLITE_NOTADB;
  return fail(is_damaged ? ErrorCode::invalid_data : ErrorCode::io, sqlite3_errmsg(database));
}

Result<void> for_each_image_row(sqlite3* database, const std::string& query,
                                const std::function<void(sqlite3_stmt*)>& visit) {
  sqlite3_stmt* prepared = nullptr;
  int code = sqlite3_prepare_v2(database, query.c_str(), -1, &prepared, nullptr);
  const std::unique_ptr<sqlite3_stmt, decltype(&sqlite3_finalize)> statement(prepared, sqlite3_finalize);
  if (code != SQLITE_OK) return fail_in_image(database, code);
  for (code = sqlite3_step(prepared); code == SQLITE_ROW; code = sqlite3_step(prepared)) visit(prepared);
  if (code != SQLITE_DONE) return fail_in_image(database, code);
  return {};
}

std::string image_cell(sqlite3_stmt* row, int column) {
  // SQLite's own conversion to text keeps only 15 digits.
  if (sqlite3_column_type(row, column) == SQLITE_FLOAT) return fmt::format("{}", sqlite3_column_double(row, column));
  const auto* bytes = static_cast<const char*>(sqlite3_column_blob(row, column));
  if (bytes == nullptr) return {};
  return {bytes, static_cast<size_t>(sqlite3_column_bytes(row, column))};
}

Result<void> check_image_integrity(sqlite3* database) {
  std::string verdict;
  const auto keep = [&](sqlite3_stmt* row) { verdict = image_cell(row, 0); };
  RAGFS_RETURN_IF_ERROR(for_each_image_row(database, "PRAGMA integrity_check(1)", keep));
  if (verdict == "ok") return {};
  std::ranges::replace(verdict, '\n', ' ');
  return fail(ErrorCode::invalid_data, verdict);
}

Result<void> read_image_contents(sqlite3* database, DatabaseImage& image) {
  std::vector<std::string> queries = {
      "PRAGMA user_version", "SELECT name, sql FROM sqlite_master WHERE tbl_name != 'ragfs_backups' ORDER BY name"};
  bool has_marks = false;
  const auto add_table = [&](sqlite3_stmt* row) {
    const bool is_marks = image_cell(row, 0) == "ragfs_backups";
    (is_marks ? has_marks : image.has_tables) = true;
    if (!is_marks) queries.push_back(image_cell(row, 1));
  };
  // A virtual table has no root page. Its rows are in ordinary tables.
  const std::string tables = R"(SELECT name, 'SELECT * FROM "' || replace(name, '"', '""') || '" NOT INDEXED' )"
                             "FROM sqlite_master WHERE type = 'table' AND rootpage > 0 ORDER BY name";
  RAGFS_RETURN_IF_ERROR(for_each_image_row(database, tables, add_table));

  std::string contents;
  const auto add_row = [&](sqlite3_stmt* row) {
    for (int column = 0; column < sqlite3_column_count(row); ++column) {
      const int type = sqlite3_column_type(row, column);  // undefined after the conversion in image_cell()
      const std::string cell = image_cell(row, column);
      contents += fmt::format("{} {} {}", type, cell.size(), cell);
    }
  };
  for (const std::string& query : queries) {
    contents += query;
    RAGFS_RETURN_IF_ERROR(for_each_image_row(database, query, add_row));
  }
  image.digest = hash128(contents);
  if (!has_marks) return {};
  return for_each_image_row(database, "SELECT name, copy_id, generation FROM ragfs_backups", [&](sqlite3_stmt* row) {
    image.marks.push_back({image_cell(row, 0), static_cast<uint64_t>(sqlite3_column_int64(row, 1)),
                           static_cast<uint64_t>(sqlite3_column_int64(row, 2))});
  });
}

}  // namespace

Result<DatabaseImage> DatabaseImage::inspect(std::string bytes) {
  DatabaseImage image{.bytes = std::move(bytes)};
  const DeferFork while_sqlite_may_hold_its_mutexes;
  sqlite3* opened = nullptr;
  int code = sqlite3_open_v2(":memory:", &opened, SQLITE_OPEN_READWRITE, nullptr);
  std::unique_ptr<sqlite3, decltype(&sqlite3_close_v2)> database(opened, sqlite3_close_v2);
  const auto size = static_cast<sqlite3_int64>(image.bytes.size());
  if (code == SQLITE_OK) {
    code = sqlite3_deserialize(opened, "main", reinterpret_cast<unsigned char*>(image.bytes.data()), size, size,
                               SQLITE_DESERIALIZE_READONLY);
  }
  if (code != SQLITE_OK) return fail_in_image(opened, code);
  RAGFS_RETURN_IF_ERROR(check_image_integrity(opened));
  RAGFS_RETURN_IF_ERROR(read_image_contents(opened, image));
  database.reset();  // it borrows the bytes
  return image;
}

std::optional<DatabaseMark> DatabaseImage::mark_of_copy(uint64_t copy_id) const {
  const auto found = std::ranges::find(marks, copy_id, &DatabaseMark::copy_id);
  return found == marks.end() ? std::nullopt : std::optional(*found);
}

std::optional<DatabaseMark> DatabaseImage::mark_of_backup(std::string_view backup) const {
  const auto found = std::ranges::find(marks, backup, &DatabaseMark::backup);
  return found == marks.end() ? std::nullopt : std::optional(*found);
}

std::string sql_to_set_mark(const DatabaseMark& mark) {
  return fmt::format(
      "PRAGMA synchronous = FULL; BEGIN IMMEDIATE; CREATE TABLE IF NOT EXISTS ragfs_backups "
      "(name TEXT PRIMARY KEY, copy_id INTEGER NOT NULL UNIQUE, generation INTEGER NOT NULL); "
      "INSERT OR REPLACE INTO ragfs_backups VALUES ({}, {}, {}); COMMIT",
      sql_text_literal(mark.backup), mark.copy_id, mark.generation);
}

std::string sql_to_raise_mark(const DatabaseMark& mark) {
  return fmt::format(
      "PRAGMA synchronous = FULL; BEGIN IMMEDIATE; UPDATE OR REPLACE ragfs_backups "
      "SET name = {}, generation = generation + 1 WHERE copy_id = {} AND generation = {}; COMMIT",
      sql_text_literal(mark.backup), mark.copy_id, mark.generation);
}

}  // namespace ragfs

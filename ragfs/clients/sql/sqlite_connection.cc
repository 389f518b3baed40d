#include "ragfs/clients/sql/sqlite_connection.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/clock.h"

namespace ragfs::sql {
namespace {

constexpr int kStepsBetweenChecks = 10'000;  // SQLite instructions between checks of the deadline
// A wait inside SQLite delays fork() and interrupts, so it is short. retry_while_busy() provides longer waits.
constexpr int64_t kMaxBusyWaitMs = 100;

ErrorCode sqlite_error_code(int code) {
  switch (code & 0xff) {  // the primary code of an extended result code
    case SQLITE_BUSY:
    case SQLITE_LOCKED: return ErrorCode::would_block;
    case SQLITE_CONSTRAINT: return ErrorCode::already_exists;
    case SQLITE_FULL: return ErrorCode::full;
    case SQLITE_READONLY: return ErrorCode::read_only;
    case SQLITE_PERM:
    case SQLITE_AUTH: return ErrorCode::permission_denied;
    case SQLITE_INTERRUPT: return ErrorCode::timeout;
    default: return ErrorCode::io;
  }
}

void bind(sqlite3_stmt* statement, std::span<const Param> params) {
  int index = 0;
  for (const Param& param : params) {
    ++index;
    if (const auto* number = std::get_if<int64_t>(&param)) sqlite3_bind_int64(statement, index, *number);
    if (const auto* text = std::get_if<std::string_view>(&param)) {
      sqlite3_bind_text64(statement, index, text->data(), text->size(), SQLITE_STATIC, SQLITE_UTF8);
    }
    if (const auto* blob = std::get_if<Blob>(&param)) {
      // A null pointer would bind NULL instead of an empty blob.
      const char* bytes = blob->bytes.empty() ? "" : blob->bytes.data();
      sqlite3_bind_blob64(statement, index, bytes, blob->bytes.size(), SQLITE_STATIC);
    }
  }
}

Cell sqlite_cell(sqlite3_stmt* statement, int column) {
  Cell cell;
  switch (sqlite3_column_type(statement, column)) {
    case SQLITE_NULL: break;
    case SQLITE_INTEGER:
    case SQLITE_FLOAT: cell.number = sqlite3_column_int64(statement, column); break;
    default: {
      const auto* bytes = static_cast<const char*>(sqlite3_column_blob(statement, column));
      if (bytes != nullptr) cell.text.assign(bytes, static_cast<size_t>(sqlite3_column_bytes(statement, column)));
    }
  }
  return cell;
}

}  // namespace

bool may_retry_busy(Deadline busy_end) {
  if (busy_end.expired() || should_abandon_wait()) return false;
  // Sleep for 1 ms (the event is never set), because SQLite reports some conflicts without waiting.
  sleep_until(Deadline::in_ms(1));
  return true;
}

std::string absolute_sqlite_path(const std::string& path) {
  if (path == ":memory:" || path.starts_with("file:")) return path;
  std::error_code error;
  const std::filesystem::path absolute = std::filesystem::absolute(path, error);
  return error ? path : absolute.string();
}

Result<std::unique_ptr<SqliteConnection>> SqliteConnection::open(const SqliteOptions& options) {
  sqlite3* db = nullptr;
  // SQLITE_OPEN_NOMUTEX: a connection has one user at a time.
  const int code = sqlite3_open_v2(options.path.c_str(), &db,
                                   SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX, nullptr);
  std::unique_ptr<sqlite3, Close> owned(db);
  if (code != SQLITE_OK) {
    return fail(sqlite_error_code(code),
                fmt::format("database {}: {}", options.path, db == nullptr ? "out of memory" : sqlite3_errmsg(db)),
                db == nullptr ? 0 : sqlite3_system_errno(db));
  }
  sqlite3_extended_result_codes(db, 1);
  return std::unique_ptr<SqliteConnection>(new SqliteConnection(options, std::move(owned)));
}

SqliteConnection::SqliteConnection(const SqliteOptions& options, std::unique_ptr<sqlite3, Close> db)
    : options_(options), db_(std::move(db)) {
  const auto expired = [](void* self) { return static_cast<SqliteConnection*>(self)->deadline_.expired() ? 1 : 0; };
  sqlite3_progress_handler(db_.get(), kStepsBetweenChecks, expired, this);
}

void SqliteConnection::set_deadline(Deadline deadline) {
  deadline_ = deadline;
  const int64_t left_ms = deadline.remaining_ns() / kNsPerMs;
  sqlite3_busy_timeout(db_.get(), static_cast<int>(std::min({left_ms, options_.busy_timeout_ms, kMaxBusyWaitMs})));
}

Error SqliteConnection::error(int code) const {
  return {sqlite_error_code(code), fmt::format("database {}: {}", options_.path, sqlite3_errmsg(db_.get())),
          sqlite3_system_errno(db_.get())};
}

Result<sqlite3_stmt*> SqliteConnection::prepared(std::string_view text) {
  std::string key(text);
  if (const auto found = statements_.find(key); found != statements_.end()) return found->second.get();
  if (statements_.size() >= kMaxPreparedStatements) statements_.clear();
  sqlite3_stmt* statement = nullptr;
  const int code = sqlite3_prepare_v3(db_.get(), text.data(), static_cast<int>(text.size()), SQLITE_PREPARE_PERSISTENT,
                                      &statement, nullptr);
  if (code != SQLITE_OK) return std::unexpected(error(code));
  statements_.emplace(std::move(key), Statement(statement));
  return statement;
}

Result<QueryResult> SqliteConnection::run(std::string_view text, std::span<const Param> params, Deadline deadline) {
  set_deadline(deadline);
  RAGFS_ASSIGN_OR_RETURN(const auto statement, prepared(text));
  bind(statement, params);
  QueryResult output;
  const int columns = sqlite3_column_count(statement);
  int code = sqlite3_step(statement);
  for (; code == SQLITE_ROW; code = sqlite3_step(statement)) {
    Row& row = output.rows.emplace_back();
    row.reserve(static_cast<size_t>(columns));
    for (int column = 0; column < columns; ++column) row.push_back(sqlite_cell(statement, column));
  }
  Result<QueryResult> result = std::move(output);
  if (code == SQLITE_DONE) {
    // After a read-only statement, sqlite3_changes64() still returns the count of an earlier statement.
    result->changed = sqlite3_stmt_readonly(statement) ? 0 : static_cast<uint64_t>(sqlite3_changes64(db_.get()));
  } else {
    result = std::unexpected(error(code));
  }
  sqlite3_reset(statement);
  sqlite3_clear_bindings(statement);  // the bindings point into the caller's memory
  return result;
}

Result<void> SqliteConnection::script(std::string_view statements, Deadline deadline) {
  set_deadline(deadline);
  const int code = sqlite3_exec(db_.get(), std::string(statements).c_str(), nullptr, nullptr, nullptr);
  if (code != SQLITE_OK) return std::unexpected(error(code));
  return {};
}

}  // namespace ragfs::sql

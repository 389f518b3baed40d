// SqliteConnection: a session with an SQLite database.
//
// Prepared statements are cached. A call waits at most 100 ms for another writer; see retry_while_busy().
// Thread-safety: one thread at a time. Several connections to one file may be used concurrently.
#pragma once

#include <sqlite3.h>

#include <memory>
#include <string>
#include <unordered_map>

#include "ragfs/clients/sql/connection.h"

namespace ragfs::sql {

struct SqliteOptions {
  std::string path;                 // ":memory:" = a private in-memory database
  int64_t busy_timeout_ms = 5'000;  // one call waits for another writer this long, but at most 100 ms
};

// Returns the statement that makes a connection in WAL mode sync every commit, or only checkpoints. OFF is not offered,
// because a power cut could then corrupt the whole database.
constexpr std::string_view synchronous_pragma(bool sync_commits) {
  return sync_commits ? "PRAGMA synchronous = FULL" : "PRAGMA synchronous = NORMAL";
}

// Makes a file path absolute, so that connections opened after a chdir() use the same database.
std::string absolute_sqlite_path(const std::string& path);

// Pauses briefly and returns true, unless `busy_end` has passed or the thread was interrupted.
bool may_retry_busy(Deadline busy_end);

// Repeats `attempt` while it fails with would_block, until `busy_end`. This is how callers wait longer than 100 ms.
// Each attempt must take a connection from the Pool and return it. While a thread holds one, fork() is blocked and the
// thread cannot check for an interrupt (Ctrl-C in Python).
template <typename Attempt>
auto retry_while_busy(Deadline busy_end, const Attempt& attempt) {
  while (true) {
    auto result = attempt();
    if (result || result.error().code != ErrorCode::would_block || !may_retry_busy(busy_end)) return result;
  }
}

class SqliteConnection final : public Connection {
 public:
  // Creates the file if it does not exist. Errors: io, permission_denied.
  static Result<std::unique_ptr<SqliteConnection>> open(const SqliteOptions& options);

  Result<QueryResult> run(std::string_view statement, std::span<const Param> params, Deadline deadline) override;
  Result<void> script(std::string_view statements, Deadline deadline) override;
  bool usable() const override { return true; }
  bool locks_file() const override { return *sqlite3_db_filename(db_.get(), "main") != '\0'; }

 private:
  struct Close {
    void operator()(sqlite3* db) const { sqlite3_close_v2(db); }
    void operator()(sqlite3_stmt* statement) const { sqlite3_finalize(statement); }
  };
  using Statement = std::unique_ptr<sqlite3_stmt, Close>;

  SqliteConnection(const SqliteOptions& options, std::unique_ptr<sqlite3, Close> db);
  void set_deadline(Deadline deadline);
  Result<sqlite3_stmt*> prepared(std::string_view statement);
  Error error(int code) const;

  const SqliteOptions options_;
  Deadline deadline_;  // of the current call
  std::unique_ptr<sqlite3, Close> db_;
  std::unordered_map<std::string, Statement> statements_;  // declared last, so it is destroyed first
};

}  // namespace ragfs::sql

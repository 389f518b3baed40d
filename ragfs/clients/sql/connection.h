// Connection: the common interface for a session with SQLite, PostgreSQL or MariaDB.
//
// Statements use '?' for positional parameters, and values are always bound. The interface does not hide differences
// between SQL dialects. Besides its deadline, a call to a server has a stall timeout: the longest time without any
// transfer of data.
// Thread-safety: a connection is used by one thread at a time.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::sql {

inline constexpr size_t kMaxPreparedStatements = 128;  // per connection

// A client that stops inside a transaction must not block other hosts. The server therefore ends a transaction whose
// client is silent for kMaxSilenceMs. Another connection of that client may be waiting for a lock, and get it up to
// kMaxLockWaitMs after the stop. All locks are free after the sum of both.
inline constexpr int64_t kMaxSilenceMs = 8'000;
inline constexpr int64_t kMaxLockWaitMs = 5'000;

// A binary parameter. Like text parameters, it must stay valid until the call returns.
struct Blob {
  std::string_view bytes;
};
using Param = std::variant<int64_t, std::string_view, Blob>;

// One value of a result: an integer in `number`, or text or binary data in `text`. NULL leaves both unset.
struct Cell {
  int64_t number = 0;
  std::string text;
};
using Row = std::vector<Cell>;

struct QueryResult {
  std::vector<Row> rows;
  uint64_t changed = 0;  // rows affected by INSERT, UPDATE or DELETE
};

class Connection {
 public:
  virtual ~Connection() = default;

  // Runs one statement. Errors: would_block (lock conflict or deadlock; restart the transaction), already_exists
  // (duplicate key), timeout (deadline, silent server or interrupt), network (connection lost), full, read_only,
  // permission_denied (it concerns all files, so it has no errno and walks do not skip it), io.
  virtual Result<QueryResult> run(std::string_view statement, std::span<const Param> params, Deadline deadline) = 0;
  // Runs several statements that have no parameters, and discards their results. Errors: as for run().
  virtual Result<void> script(std::string_view statements, Deadline deadline) = 0;
  // Like script(), for statements that start a transaction. It adds the settings that the transaction depends on, such
  // as the lock timeout, because a connection pooler such as PgBouncer may run each transaction in a different session.
  virtual Result<void> begin(std::string_view statements, Deadline deadline) { return script(statements, deadline); }
  // Checks that the server accepts a parameter of this size. Errors: too_large, which names the server's setting.
  virtual Result<void> check_value_size(uint64_t /*bytes*/) const { return {}; }

  // Returns false if the connection is lost or in an unknown state. It must then be closed.
  virtual bool usable() const = 0;
  // True if the database is a file that this process locks itself. Pool closes such connections before fork().
  virtual bool locks_file() const { return false; }

  // Like run(), for a statement that changes a whole subtree or a large file. The server sends nothing while it works,
  // so the stall timeout is 15 times as long.
  Result<QueryResult> run_bulk(std::string_view statement, std::span<const Param> params, Deadline deadline);

 protected:
  // The end of one wait for the server. Each transfer of data starts a new wait.
  Deadline stall_deadline(int64_t stall_timeout_ms, Deadline deadline) const;
  // Shortens a lock timeout, so that the server reports a conflict before the deadline. The result is at least 1.
  static int64_t lock_wait_ms(int64_t lock_timeout_ms, Deadline deadline);
  // The error for such a wait that has ended without data. `server` is its URL.
  static Error stall_error(std::string_view server, Deadline deadline);

 private:
  bool is_bulk_ = false;
};

// A transaction that is rolled back on destruction unless it was committed.
class Transaction {
 public:
  // `begin` is the SQL that starts a transaction in the connection's dialect.
  static Result<Transaction> begin(Connection& connection, std::string_view begin, Deadline deadline);
  Transaction(Transaction&& other) noexcept : connection_(std::exchange(other.connection_, nullptr)) {}
  Transaction(const Transaction&) = delete;
  Transaction& operator=(const Transaction&) = delete;
  Transaction& operator=(Transaction&&) = delete;
  ~Transaction();
  // Sends nothing after the deadline. Errors: as for Connection::run(). An error has Effect::unknown unless it
  // proves that nothing was committed; from a server, its code is then timeout.
  Result<void> commit(Deadline deadline);

 private:
  explicit Transaction(Connection& connection) : connection_(&connection) {}
  Connection* connection_;
};

}  // namespace ragfs::sql

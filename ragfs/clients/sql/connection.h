// Connection: one session with an SQL database, whichever it is.
//
// For: backends that keep their data in tables. Statements are written once, with '?' for each parameter in order;
// values are always bound, never part of the text. Not for: pooling (Pool), or hiding that dialects differ (whoever
// writes a statement knows its database).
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

// Bytes that are no text. Borrowed, as all parameters are, for the call.
struct Blob {
  std::string_view bytes;
};
using Param = std::variant<int64_t, std::string_view, Blob>;

// One value of an answer: a number, or text or bytes, or neither.
struct Cell {
  int64_t number = 0;
  std::string text;
  bool null = false;
};
using Row = std::vector<Cell>;

struct Answer {
  std::vector<Row> rows;
  uint64_t changed = 0;  // rows that an INSERT, UPDATE or DELETE changed
};

class Connection {
 public:
  virtual ~Connection() = default;

  // Errors of both: would_block (somebody else holds a lock, or a deadlock was broken: the transaction is to be begun
  // anew), already_exists (a key is there already), timeout, network (the session is lost), full, read_only,
  // permission_denied, io.
  virtual Result<Answer> run(std::string_view statement, std::span<const Param> params, Deadline deadline) = 0;
  // Several statements without parameters and answers.
  virtual Result<void> script(std::string_view statements, Deadline deadline) = 0;

  // False once the session is lost, or in a state that nobody knows: it is to be closed.
  virtual bool usable() const = 0;
  // True if the database is a file that this process locks itself.
  virtual bool locks_file() const { return false; }
};

// A transaction that is rolled back unless it was committed. `begin` is the database's own words.
class Transaction {
 public:
  static Result<Transaction> begin(Connection& connection, std::string_view begin, Deadline deadline);
  Transaction(Transaction&& other) noexcept : connection_(std::exchange(other.connection_, nullptr)) {}
  Transaction(const Transaction&) = delete;
  Transaction& operator=(const Transaction&) = delete;
  Transaction& operator=(Transaction&&) = delete;
  ~Transaction();
  // Errors: as Connection. After timeout or network nobody knows whether it took effect.
  Result<void> commit(Deadline deadline);

 private:
  explicit Transaction(Connection& connection) : connection_(&connection) {}
  Connection* connection_;
};

}  // namespace ragfs::sql

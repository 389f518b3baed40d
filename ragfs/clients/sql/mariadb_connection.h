// MariadbConnection: a session with MariaDB, MySQL or a compatible server such as TiDB.
//
// A call that times out makes the connection unusable, because the server may still be running the statement. Prepared
// statements are cached.
// Thread-safety: one thread at a time.
#pragma once

#include <mysql.h>

#include <memory>
#include <optional>
#include <string>
#include <unordered_map>

#include "ragfs/base/fork_guard.h"
#include "ragfs/clients/sql/connection.h"
#include "ragfs/clients/sql/server_address.h"

namespace ragfs::sql {

class MariadbConnection final : public Connection {
 public:
  // Errors: network (server unreachable), permission_denied (login failed), timeout, config (no such database).
  static Result<std::unique_ptr<Connection>> open(const ServerAddress& address, Deadline deadline);

  Result<QueryResult> run(std::string_view statement, std::span<const Param> params, Deadline deadline) override;
  Result<void> script(std::string_view statements, Deadline deadline) override;
  Result<void> begin(std::string_view statements, Deadline deadline) override;
  Result<void> check_value_size(uint64_t bytes) const override;
  bool usable() const override { return usable_ && !timed_out_; }

 private:
  struct Close {
    void operator()(MYSQL* connection) const { mysql_close(connection); }
    void operator()(MYSQL_STMT* statement) const { mysql_stmt_close(statement); }
    void operator()(MYSQL_RES* result) const { mysql_free_result(result); }
  };
  using Handle = std::unique_ptr<MYSQL, Close>;
  using Statement = std::unique_ptr<MYSQL_STMT, Close>;

  class Call;  // applies a deadline to the socket waits of one call into the client library

  explicit MariadbConnection(const ServerAddress& address)
      : name_(address.text("mysql")), stall_timeout_ms_(address.stall_timeout_ms + address.lock_timeout_ms) {}
  Result<void> connect(const ServerAddress& address, Deadline deadline);
  std::unexpected<Error> make_error(unsigned int code, const char* message);
  std::unexpected<Error> make_error(MYSQL_STMT* statement);
  Result<MYSQL_STMT*> prepared(std::string_view statement);
  Result<std::vector<Row>> fetch_rows(MYSQL_STMT* statement);

  Handle connection_;
  ForkGuard socket_guard_;  // closes the socket in a child of fork()
  const std::string name_;  // server URL for error messages
  // The longest wait without data. It includes the lock timeout, because a server that waits for a lock sends nothing.
  const int64_t stall_timeout_ms_;
  // SET statements for the isolation level and the lock timeout. begin() repeats them for every transaction, because a
  // connection pooler may run each transaction in a different session.
  std::string settings_;
  uint64_t max_packet_bytes_ = 0;   // the server's max_allowed_packet
  std::optional<Error> timed_out_;  // replaces the error that the library reports for the failed wait
  bool usable_ = true;
  // Prepared statements by their SQL text. Declared last, so that they are closed while `connection_` is still open.
  std::unordered_map<std::string, Statement> statements_;
};

}  // namespace ragfs::sql

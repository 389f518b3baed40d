// PostgresConnection: a session with a PostgreSQL server, using libpq.
//
// A call that times out makes the connection unusable, because the server may still be running the
// statement. Prepared statements are cached, and results use the binary format.
// Thread-safety: one thread at a time.
#pragma once

#include <libpq-fe.h>

#include <memory>
#include <string>
#include <unordered_map>

#include "ragfs/base/fork_guard.h"
#include "ragfs/clients/sql/connection.h"
#include "ragfs/clients/sql/server_address.h"

namespace ragfs::sql {

class PostgresConnection final : public Connection {
 public:
  // Errors: network (server unreachable), permission_denied (login failed), timeout, config (no such database).
  static Result<std::unique_ptr<Connection>> open(const ServerAddress& address, Deadline deadline);

  Result<QueryResult> run(std::string_view statement, std::span<const Param> params, Deadline deadline) override;
  Result<void> script(std::string_view statements, Deadline deadline) override;
  bool usable() const override { return usable_; }

 private:
  struct Finish {
    void operator()(PGconn* connection) const { PQfinish(connection); }
    void operator()(PGresult* result) const { PQclear(result); }
  };
  using Reply = std::unique_ptr<PGresult, Finish>;

  PostgresConnection(std::unique_ptr<PGconn, Finish> connection, ForkGuard socket_guard, std::string name,
                     int64_t stall_timeout_ms)
      : connection_(std::move(connection)),
        socket_guard_(std::move(socket_guard)),
        name_(std::move(name)),
        stall_timeout_ms_(stall_timeout_ms) {}
  // Waits for the results of the last query. Returns the first error, or else the last result.
  Result<Reply> await_result(bool sent, Deadline deadline);
  Result<std::string> prepared(std::string_view statement, Deadline deadline);
  std::unexpected<Error> mark_unusable(ErrorCode code, std::string_view why);
  Error error(const PGresult* result) const;

  std::unique_ptr<PGconn, Finish> connection_;
  const ForkGuard socket_guard_;
  const std::string name_;  // server URL for error messages
  const int64_t stall_timeout_ms_;
  bool usable_ = true;
  std::unordered_map<std::string, std::string> prepared_;  // SQL text -> prepared statement name
};

}  // namespace ragfs::sql

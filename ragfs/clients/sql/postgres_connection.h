// PostgresConnection: a session with a PostgreSQL server, using libpq.
//
// A call that times out makes the connection unusable, because the server may still be running the
// statement. Results use the binary format.
//
// Nothing is kept in the session, so that poolers such as PgBouncer work in every mode: statements are unnamed, and
// settings last for one transaction.
// Thread-safety: one thread at a time.
#pragma once

#include <libpq-fe.h>

#include <memory>
#include <string>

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
  Result<void> begin(std::string_view statements, Deadline deadline) override;
  bool usable() const override { return usable_; }

 private:
  struct Finish {
    void operator()(PGconn* connection) const { PQfinish(connection); }
    void operator()(PGresult* result) const { PQclear(result); }
  };
  using Reply = std::unique_ptr<PGresult, Finish>;

  PostgresConnection(std::unique_ptr<PGconn, Finish> connection, ForkGuard socket_guard, const ServerAddress& address);
  // Waits for the results of the last query. Returns the first error, or else the last result.
  // `sent` is false if libpq failed to send the query; the connection then becomes unusable.
  Result<Reply> await_result(bool sent, Deadline deadline);
  // Sends and receives until PQgetResult() would not block. After an error, the connection is unusable.
  Result<void> wait_while_busy(Deadline deadline);
  // mark_unusable() with libpq's last error.
  std::unexpected<Error> connection_lost();
  std::unexpected<Error> mark_unusable(ErrorCode code, std::string_view why);
  Error error(const PGresult* result) const;

  std::unique_ptr<PGconn, Finish> connection_;
  const ForkGuard socket_guard_;  // closes the copy of the socket in a child of fork()
  const std::string name_;        // server URL for error messages
  // See ServerAddress. stall_timeout_ms_ includes the lock timeout, because the server is silent during a lock wait.
  const int64_t lock_timeout_ms_;
  const int64_t stall_timeout_ms_;
  const bool sync_commits_;
  bool usable_ = true;
};

}  // namespace ragfs::sql

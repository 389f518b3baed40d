// MariadbConnection: a session with MariaDB, MySQL or a compatible server such as TiDB.
//
// A call that times out makes the connection unusable, because the server may still be running the statement.
//
// A proxy may run each transaction in a different session, so nothing depends on an earlier transaction. Statements are
// sent as text instead of being prepared, and each transaction starts with its settings.
// Thread-safety: one thread at a time.
#pragma once

#include <mysql.h>

#include <memory>
#include <optional>
#include <string>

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
    void operator()(MYSQL_RES* result) const { mysql_free_result(result); }
  };
  using Handle = std::unique_ptr<MYSQL, Close>;

  class Call;  // applies a deadline to the socket waits of one call into the client library

  explicit MariadbConnection(const ServerAddress& address)
      : name_(address.text("mysql")), stall_timeout_ms_(address.stall_timeout_ms + address.lock_timeout_ms) {}
  // Unless `ca_directory` is empty, only the CAs in that directory are trusted.
  Result<void> connect(const ServerAddress& address, const std::string& ca_directory, Deadline deadline);
  std::unexpected<Error> make_error(unsigned int code, const char* message);
  // Sends `statements` in one request, and returns the result of the one with the index `wanted`.
  Result<QueryResult> query(std::string_view statements, size_t wanted, Deadline deadline);

  Handle connection_;
  ForkGuard socket_guard_;  // closes the socket in a child of fork()
  const std::string name_;  // server URL for error messages
  // The longest wait without data. It includes the lock timeout, because a server that waits for a lock sends nothing.
  const int64_t stall_timeout_ms_;
  int64_t lock_timeout_ms_ = 0;
  uint64_t max_packet_bytes_ = 0;   // the server's max_allowed_packet
  std::optional<Error> timed_out_;  // replaces the error that the library reports for the failed wait
  bool usable_ = true;
};

}  // namespace ragfs::sql

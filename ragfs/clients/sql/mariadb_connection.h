// MariadbConnection: a session with MariaDB, MySQL or a compatible server such as TiDB.
//
// Prepared statements are cached. The deadline is checked only before a statement is sent. The wait for its result is
// limited by kIoTimeoutSecs, after which the connection is unusable.
// Thread-safety: one thread at a time.
#pragma once

#include <mysql.h>

#include <memory>
#include <string>
#include <unordered_map>

#include "ragfs/base/fork_guard.h"
#include "ragfs/clients/sql/connection.h"
#include "ragfs/clients/sql/server_address.h"

namespace ragfs::sql {

class MariadbConnection final : public Connection {
 public:
  static constexpr int kIoTimeoutSecs = 30;

  // Errors: network (server unreachable), permission_denied (login failed), config (no such database).
  static Result<std::unique_ptr<Connection>> open(const ServerAddress& address, Deadline deadline);

  Result<QueryResult> run(std::string_view statement, std::span<const Param> params, Deadline deadline) override;
  Result<void> script(std::string_view statements, Deadline deadline) override;
  bool usable() const override { return usable_; }

 private:
  struct Close {
    void operator()(MYSQL* connection) const { mysql_close(connection); }
    void operator()(MYSQL_STMT* statement) const { mysql_stmt_close(statement); }
    void operator()(MYSQL_RES* result) const { mysql_free_result(result); }
  };
  using Handle = std::unique_ptr<MYSQL, Close>;
  using Statement = std::unique_ptr<MYSQL_STMT, Close>;

  MariadbConnection(Handle connection, std::string name)
      : connection_(std::move(connection)),
        socket_guard_(close_on_fork(mysql_get_socket(connection_.get()))),
        name_(std::move(name)) {}
  std::unexpected<Error> make_error(unsigned int code, const char* message);
  std::unexpected<Error> make_error(MYSQL_STMT* statement);
  Result<MYSQL_STMT*> prepared(std::string_view statement);
  Result<std::vector<Row>> fetch_rows(MYSQL_STMT* statement);

  Handle connection_;
  const ForkGuard socket_guard_;
  const std::string name_;  // server URL for error messages
  bool usable_ = true;
  std::unordered_map<std::string, Statement> statements_;  // declared last, so it is destroyed first
};

}  // namespace ragfs::sql

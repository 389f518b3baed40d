// SqlServer: runs a real PostgreSQL or MariaDB server on a loopback port, in a temporary directory.
//
// The destructor stops the process and removes the directory.
// Thread-safety: fresh_config() and run() may be called from any thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/backends/sql/sql_config.h"
#include "ragfs/clients/sql/connection.h"
#include "tests/redis/redis_server.h"

namespace ragfs::sql_test {

class SqlServer {
 public:
  explicit SqlServer(SqlConfig::Database kind);
  ~SqlServer();
  SqlServer(const SqlServer&) = delete;
  SqlServer& operator=(const SqlServer&) = delete;

  // Returns a server shared by all tests of this process.
  static SqlServer& shared(SqlConfig::Database kind);

  // Creates a new, empty database and returns its configuration.
  SqlConfig fresh_config();
  // Runs a statement on a separate connection. Throws on failure.
  static sql::QueryResult run(const SqlConfig& config, std::string_view statement);

  void start();  // reuses the port and the directory
  void kill();   // simulates a crash
  uint16_t port() const { return port_; }

 private:
  // Copies the data directory from a template in the build tree. The first caller creates the template.
  void prepare_data();
  void initialise();
  SqlConfig administrator() const;

  const SqlConfig::Database kind_;
  redis_test::TempDir dir_;
  uint16_t port_;
  pid_t pid_ = 0;
};

}  // namespace ragfs::sql_test

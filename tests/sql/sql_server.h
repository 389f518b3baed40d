// SqlServer: a real PostgreSQL or MariaDB server of a test's own, on a loopback port, in a fresh directory.
//
// Ended by its process id when the object goes, with its directory. Not for: anything but tests.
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

  // One of each kind for all tests of this program that need no other.
  static SqlServer& shared(SqlConfig::Database kind);

  // An empty database that no other call gives.
  SqlConfig fresh_config();
  // As another client of that database. Throws what the server refuses.
  static sql::QueryResult run(const SqlConfig& config, std::string_view statement);

  void start();  // the same port and directory
  void kill();   // at once, as in a crash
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

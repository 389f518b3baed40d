// ServerAddress: the address, credentials and connection settings of an SQL server.
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/base/secret_file.h"

namespace ragfs::sql {

struct ServerAddress {
  std::string host = "127.0.0.1";  // host name, IP address, or path of the server's Unix socket or its directory
  int64_t port = 0;                // 0 = the default port
  std::string user;
  Secret password;
  std::string database;
  std::string tls = "prefer";          // off, prefer, require, or verify (checks the certificate and host name)
  std::string ca_file;                 // for verify; "" = the system's CA certificates
  int64_t connect_timeout_ms = 5'000;  // total for name resolution, connect and login
  int64_t lock_timeout_ms = 5'000;     // maximum wait for a database lock
  int64_t stall_timeout_ms = 20'000;   // maximum time without data from or to the server, in addition to the lock wait
  bool sync_commits = false;           // PostgreSQL: make commits durable even if synchronous_commit is off

  // Returns a URL without the password, such as "postgresql://user@host:port/database".
  std::string text(std::string_view scheme) const;
};

}  // namespace ragfs::sql

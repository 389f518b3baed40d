// ServerAddress: where an SQL server is, who logs in there, and which database is meant. Thread-safety: a value.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace ragfs::sql {

struct ServerAddress {
  std::string host = "127.0.0.1";  // a name, an address, or a directory or file with the server's socket
  int64_t port = 0;                // 0: the usual one
  std::string user;
  std::string password;
  std::string database;
  std::string tls = "prefer";          // off, prefer, require, verify: its certificate and name are checked
  std::string ca_file;                 // verify: "" = the system's authorities
  int64_t connect_timeout_ms = 5'000;  // look-up, connection and log-in together
  int64_t lock_timeout_ms = 5'000;     // waiting for a lock that others hold

  // "postgresql://user@host:port/database", without the password.
  std::string text(std::string_view scheme) const;
};

}  // namespace ragfs::sql

// SqlConfig: the database and the limits of one sqlfs mount.
// Thread-safety: a plain value, not synchronized.
#pragma once

#include <cstdint>
#include <string>

#include "ragfs/clients/sql/server_address.h"
#include "ragfs/durability.h"
#include "ragfs/error.h"

namespace ragfs {

struct SqlConfig {
  enum class Database : uint8_t { sqlite, postgresql, mariadb };  // mariadb also covers MySQL and TiDB

  Database database = Database::sqlite;
  std::string db_path = ":memory:";   // SQLite only; the file is created if it is missing
  sql::ServerAddress server;          // other databases; busy_timeout_ms overrides its lock_timeout_ms
  int64_t busy_timeout_ms = 5'000;    // maximum wait for a lock held by another writer
  int64_t pool_size = 8;              // maximum number of connections
  uint64_t max_file_bytes = 5 << 20;  // maximum file size; if raised, files over 5 MiB are stored in parts

  // The requested durability. A server that is configured for more keeps its settings. traits().guarantees.durability
  // reports what the database actually provides.
  Durability durability = Durability::sync;

  // Errors: config, naming the field, its value and what is allowed.
  Result<void> validate() const;
};

}  // namespace ragfs

// SqlConfig: which database a sqlfs keeps its files in, and what it may take. Thread-safety: a value.
#pragma once

#include <cstdint>
#include <string>

#include "ragfs/error.h"
#include "ragfs/durability.h"
#include "ragfs/clients/sql/server_address.h"

namespace ragfs {

struct SqlConfig {
  enum class Database : uint8_t { sqlite, postgresql, mariadb };  // mariadb: MySQL and TiDB too

  Database database = Database::sqlite;
  std::string db_path = ":memory:";   // sqlite: the file; it is made when it is missing
  sql::ServerAddress server;          // the others; its lock_timeout_ms is busy_timeout_ms
  int64_t busy_timeout_ms = 5'000;    // waiting for others who change the tree, in this process or another
  int64_t pool_size = 8;              // most connections at once
  uint64_t max_file_bytes = 5 << 20;  // larger files are refused; those over 5 MiB are kept in parts

  // The minimum; a server's settings are never lowered. traits().durability reports what the database provides.
  Durability durability = Durability::sync;

  // Errors: config, naming the field, its value and what is allowed.
  Result<void> validate() const;
};

}  // namespace ragfs

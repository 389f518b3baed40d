// The configuration keys of sqlfs and queuefs mounts.
#include "ragfs/config.h"
#include "ragfs/config/fields.h"

namespace ragfs {
namespace {

constexpr double kHourMs = 3'600'000;
constexpr const char* kBusyTimeoutHelp =
    "How long a call waits for other writers of the database, in any process, before it fails.";

}  // namespace

const Section& sql_fields() {
  static const Section spec{
      "sqlfs: the database that holds the files (docs/guides/sql.md).",
      {
          field("backend", &SqlSection::backend)
              .help("Database type. Use mariadb for MySQL and TiDB too.")
              .one_of({"sqlite", "postgresql", "mariadb"}),
          field("db_path", &SqlSection::db_path)
              .help(
                  "sqlite, required: the database file, created if missing, or `\":memory:\"`, which is lost at exit.")
              .is_database_path(),
          field("host", &SqlSection::host)
              .help("Host name or address of the server. For a Unix socket, its directory (PostgreSQL) or its file "
                    "(MariaDB).")
              .not_empty(),
          field("port", &SqlSection::port).help("Port of the server; 0: the default port.").range(0, 65'535),
          field("user", &SqlSection::user).help("Database user."),
          field("password_env", &SqlSection::password_env)
              .help("Name of the environment variable that holds the password."),
          field("password_file", &SqlSection::password_file).help("File that holds the password.").is_host_path(),
          field("database", &SqlSection::database)
              .help("Name of the database. It must exist; missing tables are created."),
          field("tls", &SqlSection::tls)
              .help("TLS mode. `prefer`: use TLS if the server supports it. `verify`: require a trusted certificate "
                    "that matches the host name.")
              .one_of({"off", "prefer", "require", "verify"}),
          field("ca_file", &SqlSection::ca_file).help("Trusted CA certificates; empty: the system's.").is_host_path(),
          field("connect_timeout_ms", &SqlSection::connect_timeout_ms)
              .help("Time limit for opening a connection.")
              .range(1, 600'000, "ms"),
          field("stall_timeout_ms", &SqlSection::stall_timeout_ms)
              .help("A call fails if the server transfers no data for this long plus `busy_timeout_ms`. Removing or "
                    "moving a directory may take 15 times as long.")
              .range(1, kHourMs, "ms"),
          field("pool_size", &SqlSection::pool_size).help("Maximum number of connections.").range(1, 1024),
          field("busy_timeout_ms", &SqlSection::busy_timeout_ms).help(kBusyTimeoutHelp).range(0, kHourMs, "ms"),
          field("max_file_bytes", &SqlSection::max_file_bytes)
              .help(
                  "Larger files are rejected. Upstream RAGFS has the same default limit and cannot read larger files.")
              .range(1, 1 << 30),
      },
      {rejected_secret("password")}};
  return spec;
}

const Section& queue_fields() {
  static const Section spec{
      "queuefs: where messages are stored (docs/guides/sql.md).",
      {
          field("in_redis", &QueueSection::in_redis)
              .help("Store messages in the server of `storage.agfs.cache.redis`, in the format that OpenViking had "
                    "before 0.5.6. All "
                    "processes with the same `namespace` share them."),
          field("db_path", &QueueSection::db_path)
              .help("Required without `in_redis`: an SQLite file, created if missing, or `\":memory:\"`, which is lost "
                    "at exit.")
              .is_database_path(),
          field("recover_stale_sec", &QueueSection::recover_stale_sec)
              .help("Redeliver the unacknowledged messages of a process that has ended once they were dequeued this "
                    "long ago; 0: at once.")
              .range(0, 315'360'000, "s"),
          field("visibility_timeout_sec", &QueueSection::visibility_timeout_sec)
              .help("Redeliver a message, with a new ID, if it is not acknowledged this long after it was dequeued; 0: "
                    "only if its consumer has ended.")
              .range(0, 315'360'000, "s"),
          field("busy_timeout_ms", &QueueSection::busy_timeout_ms).help(kBusyTimeoutHelp).range(0, kHourMs, "ms"),
      },
      {}};
  return spec;
}

}  // namespace ragfs

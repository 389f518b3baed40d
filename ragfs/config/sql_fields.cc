// The keys of mounts that are kept in a database.
#include "ragfs/config.h"
#include "ragfs/config/fields.h"

namespace ragfs {
namespace {

constexpr double kHourMs = 3'600'000;
constexpr const char* kBusy =
    "Longest wait for others who write to the database, in this process or another; then the call fails.";

}  // namespace

const Section& sql_fields() {
  static const Section spec{
      "sqlfs: the database that holds the files (docs/sql.md).",
      {
          field("backend", &SqlSection::backend)
              .says("The kind of database; mariadb also for MySQL and TiDB.")
              .one_of({"sqlite", "postgresql", "mariadb"}),
          field("db_path", &SqlSection::db_path)
              .says("sqlite: the file, made when it is missing; empty: in memory, gone with the process.")
              .is_host_path(),
          field("host", &SqlSection::host)
              .says("Server: its name or address, or the directory (MariaDB: the file) of its socket.")
              .not_empty(),
          field("port", &SqlSection::port).says("Its port; 0: the usual one.").between(0, 65'535),
          field("user", &SqlSection::user).says("Who logs in."),
          field("password_env", &SqlSection::password_env)
              .says("Name of the environment variable that holds the password."),
          field("password_file", &SqlSection::password_file).says("File that holds the password.").is_host_path(),
          field("database", &SqlSection::database)
              .says("The database at the server. It must exist; its tables are made when they are missing."),
          field("tls", &SqlSection::tls)
              .says("`prefer`: where the server has it; `verify`: with a certificate that is trusted and has its name.")
              .one_of({"off", "prefer", "require", "verify"}),
          field("ca_file", &SqlSection::ca_file)
              .says("Certificates of the authorities to trust; empty: those of this machine.")
              .is_host_path(),
          field("connect_timeout_ms", &SqlSection::connect_timeout_ms)
              .says("Longest time to open a connection.")
              .in("ms")
              .between(1, 600'000),
          field("pool_size", &SqlSection::pool_size).says("Most connections at once.").between(1, 1024),
          field("busy_timeout_ms", &SqlSection::busy_timeout_ms).says(kBusy).in("ms").between(0, kHourMs),
          field("max_file_bytes", &SqlSection::max_file_bytes)
              .says("Larger files are refused. The original reads none over the default, which it has too.")
              .in("bytes")
              .between(1, 1 << 30),
      },
      {{"password",
        "secrets are not kept in this file: name an environment variable (password_env) or a file (password_file)"}}};
  return spec;
}

const Section& queue_fields() {
  static const Section spec{
      "queuefs: where messages are kept (docs/sql.md).",
      {
          field("in_redis", &QueueSection::in_redis)
              .says("In the Redis of `storage.agfs.cache.redis`, for all processes with this `namespace`, as the "
                    "original keeps them there."),
          field("db_path", &QueueSection::db_path)
              .says("An SQLite file, made when it is missing; empty: in memory, gone with the process.")
              .is_host_path(),
          field("recover_stale_sec", &QueueSection::recover_stale_sec)
              .says("When no other process has the file open: messages that were taken this long ago and never "
                    "acknowledged are given out again at start; 0: all of them.")
              .in("s")
              .between(0, 315'360'000),
          field("visibility_timeout_sec", &QueueSection::visibility_timeout_sec)
              .says("A message that was taken this long ago and not acknowledged is given out again, under another id; "
                    "0: only at start.")
              .in("s")
              .between(0, 315'360'000),
          field("busy_timeout_ms", &QueueSection::busy_timeout_ms).says(kBusy).in("ms").between(0, kHourMs),
      },
      {}};
  return spec;
}

}  // namespace ragfs

// The configuration keys of the HTTP server.
#include "ragfs/config.h"
#include "ragfs/config/fields.h"

namespace ragfs {
namespace {

std::vector<Field> server_limit_fields() {
  return {
      field("io_threads", &ServerConfig::io_threads)
          .help("Threads that serve connections; 0: one per CPU, at most 8.")
          .range(0, 64),
      field("worker_threads", &ServerConfig::worker_threads)
          .help("Threads that run file system operations.")
          .range(1, 256),
      field("queue_limit", &ServerConfig::queue_limit)
          .help("Maximum number of requests waiting for a worker. Further requests get status 503.")
          .range(1, 100'000),
      field("max_connections", &ServerConfig::max_connections)
          .help("Maximum number of open connections. At the limit, a new connection evicts one that is waiting for "
                "its client.")
          .range(1, 100'000),
      field("max_handles", &ServerConfig::max_handles).help("Maximum number of open file handles.").range(1, 1'000'000),
      field("max_request_body_bytes", &ServerConfig::max_request_body_bytes)
          .help("Maximum size of a request body in memory. Only whole files for localfs and s3fs may be larger.")
          .range(1024, 1ULL << 32),
      field("max_buffered_bytes", &ServerConfig::max_buffered_bytes)
          .help("Total memory for request bodies and large responses. At the limit, slow transfers are dropped "
                "first.")
          .range(1 << 20, kTiB / 2),
      field("max_spooled_bytes", &ServerConfig::max_spooled_bytes)
          .help("Total size of the temporary files that hold larger uploads and listings. One token, and therefore one "
                "file, may use 3/4.")
          .range(1 << 20, kTiB),
      field("idle_timeout_ms", &ServerConfig::idle_timeout_ms)
          .is_reloadable()
          .help("An idle connection is closed after this time.")
          .range(10, kDayMs, "ms"),
      field("stall_timeout_ms", &ServerConfig::stall_timeout_ms)
          .help("A client that falls this far behind a transfer rate of 4 KiB/s is dropped.")
          .range(10, kDayMs, "ms"),
      field("request_timeout_ms", &ServerConfig::request_timeout_ms)
          .is_reloadable()
          .help("Time limit of one request, including its wait for a worker but not for the client.")
          .range(10, kDayMs, "ms"),
      field("drain_timeout_ms", &ServerConfig::drain_timeout_ms)
          .is_reloadable()
          .help("Time that requests in progress get to finish after SIGTERM.")
          .range(0, kDayMs, "ms"),
  };
}

}  // namespace

const Section& server_fields() {
  static const Section spec = [] {
    Section s;
    s.description = "The HTTP server of `ragfs serve`.";
    s.fields = {
        field("address", &ServerConfig::address)
            .help("HOST:PORT to listen on; port 0: any free port. A non-loopback address requires tokens and TLS.")
            .not_empty(),
        field("insecure", &ServerConfig::insecure)
            .help("Without tokens, admit every user; also allow a non-loopback address without tokens or TLS."),
        field("read_only", &ServerConfig::read_only)
            .is_reloadable()
            .help("Reject every request that changes files, queues, mounts or the cache, regardless of its token."),
        field("tokens_env", &ServerConfig::tokens_env)
            .is_reloadable()
            .help("Name of the environment variable that holds the bearer tokens (docs/reference/http.md)."),
        field("tokens_file", &ServerConfig::tokens_file)
            .is_reloadable()
            .help("File that holds the bearer tokens.")
            .is_host_path(),
        field("tls_certificate_file", &ServerConfig::tls_certificate_file)
            .is_reloadable()
            .help("Certificate and chain in PEM format; empty: no TLS.")
            .is_host_path(),
        field("tls_key_file", &ServerConfig::tls_key_file)
            .is_reloadable()
            .help("Private key of the certificate in PEM format.")
            .is_host_path(),
        field("access_log", &ServerConfig::access_log)
            .is_reloadable()
            .help("File that receives one line per request; \"-\": standard error; empty: no access log.")
            .is_host_path(),
        field("allow_local_mounts", &ServerConfig::allow_local_mounts)
            .is_reloadable()
            .help("Allow POST /mount to expose any directory, bucket or database that this machine can reach."),
    };
    for (Field& f : server_limit_fields()) s.fields.push_back(std::move(f));
    s.rejected_keys = {rejected_secret("tokens")};
    return s;
  }();
  return spec;
}

}  // namespace ragfs

// RedisConfig: the settings of a Redis client. docs/reference/config.md describes the corresponding keys.
//
// Thread-safety: value types; concurrent reads are safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/secret_file.h"
#include "ragfs/error.h"

namespace ragfs::redis {

// A server address: a Unix socket if `path` is set, otherwise TCP.
struct Endpoint {
  std::string host;
  uint16_t port = 0;
  std::string path;
  bool tls = false;

  // Parses redis://HOST[:PORT], rediss://HOST[:PORT] or unix:///PATH. Errors: config.
  static Result<Endpoint> parse(std::string_view text);
  // Returns "host:port" or the socket path.
  std::string text() const;
  friend bool operator==(const Endpoint&, const Endpoint&) = default;
};

enum class Mode : uint8_t { standalone, sentinel, cluster };

struct Credentials {
  std::string username;       // "" = the default user
  Secret password;            // empty = no AUTH, unless `may_be_empty` and `username` are set
  bool may_be_empty = false;  // the user may have the ACL rule `nopass`
};

struct TlsConfig {
  std::string ca_file;    // "" = the system's CA certificates
  std::string cert_file;  // client certificate; "" = none
  std::string key_file;
  std::string server_name;  // name expected in the server's certificate; "" = the endpoint's host
  bool skip_verify = false;
};

struct RedisConfig {
  Mode mode = Mode::standalone;
  std::vector<Endpoint> endpoints;  // standalone: the server; sentinel: the Sentinels; cluster: seed nodes
  Credentials credentials;
  Credentials sentinel_credentials;
  std::string master_name;  // sentinel: the primary's name
  int64_t db = 0;
  std::string key_prefix;             // prepended to every key, followed by ':'; "" = none
  std::string hash_tag;               // cluster: keeps all keys in one slot, as put_atomic requires; "" = none
  int64_t pool_size = 32;             // maximum connections per server
  int64_t connect_timeout_ms = 1000;  // total for name resolution, connect, TLS handshake and login
  int64_t max_batch_keys = 512;       // per MGET or pipeline
  int64_t max_batch_bytes = 4 << 20;  // encoded size of one pipeline
  bool read_from_replica = false;     // a replica may lag and return deleted values; not supported in a cluster
  int64_t wait_replicas = 0;          // replicas that must acknowledge each write (WAIT)
  bool wait_aof = false;              // also wait until the write is in the append-only files (WAITAOF)
  int64_t wait_timeout_ms = 10;       // timeout of WAIT and WAITAOF
  int64_t verify_interval_ms = 1000;  // how often a connection in use checks for a restart or failover
  TlsConfig tls;

  // Errors: config; the message names the field and the allowed values. The restrictions on read_from_replica are
  // checked in ragfs/config/config.cc instead.
  Result<void> validate() const;
};

}  // namespace ragfs::redis

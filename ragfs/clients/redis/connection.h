// Connection: an authenticated Pipeline to a Redis server, with the identity of that server. A Pipeline multiplexes the
// requests of many threads on one socket.
//
// open_connection() resolves the name, connects, performs the TLS handshake, authenticates, selects the database and
// reads the server's identity, all within one deadline. The identity is therefore known before any reply is used.
// It consists of the server's process, role and replication history. NodePool queries it again on an open connection,
// because a change means that acknowledged writes may have been lost.
// Thread-safety: as for Pipeline. `identity` does not change after the connection is opened.
#pragma once

#include <atomic>
#include <memory>

#include "ragfs/clients/redis/pipeline.h"
#include "ragfs/clients/redis/redis_config.h"
#include "ragfs/clients/redis/redis_stats.h"
#include "ragfs/clients/redis/server_identity.h"

namespace ragfs::redis {

// State shared by all connections of one client. Only `stats` and `behind_proxy` change after construction.
struct ClientContext {
  RedisConfig config;
  std::shared_ptr<const TlsContext> tls;  // nullptr if no endpoint uses TLS
  RedisStats stats;
  // Whether the latest connection to a primary reached a proxy, which hides restarts and failovers of the server.
  // See ServerIdentity::is_proxy.
  std::atomic<bool> behind_proxy{false};
};

struct Connection {
  explicit Connection(std::unique_ptr<Transport> transport) : pipeline(std::move(transport)) {}
  Pipeline pipeline;
  ServerIdentity identity;
  std::atomic<int64_t> verified_ns{0};  // monotonic time of the last identity check
  std::atomic<int64_t> used_ns{0};      // monotonic time of the last request
};

inline std::unexpected<Error> closed_error() { return fail(ErrorCode::unavailable, "the redis provider is closed"); }

// Errors: timeout, unavailable. The message names the server and the failed step. Error replies are counted in
// `context.stats`.
Result<std::shared_ptr<Connection>> open_connection(ClientContext& context, const Endpoint& endpoint,
                                                    Deadline deadline);

// Sends one encoded command on a temporary connection, without selecting a database or reading the server's identity.
// Used for topology queries. Errors: those of open_connection() and Pipeline::run(), or an error reply.
Result<RespValue> query_server(ClientContext& context, const Endpoint& endpoint, const Credentials& credentials,
                               std::string_view command, Deadline deadline);

}  // namespace ragfs::redis

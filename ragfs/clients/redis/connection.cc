#include "ragfs/clients/redis/connection.h"

#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/resp_command.h"
#include "ragfs/clock.h"

namespace ragfs::redis {
namespace {

// Returns true for errors that make the connection useless, whatever form of AUTH is tried next.
bool is_fatal_login_error(ReplyError kind) {
  return kind == ReplyError::no_auth || kind == ReplyError::wrong_pass || kind == ReplyError::max_clients;
}

// Sends one encoded command. An error reply is counted and returned as an error.
Result<RespValue> run_checked(ClientContext& context, Connection& connection, std::string_view command,
                              Deadline deadline) {
  Request request(command, 1, deadline);
  RAGFS_RETURN_IF_ERROR(connection.pipeline.run(request));
  RespValue& reply = request.replies[0];
  if (!reply.is_error()) return std::move(reply);
  context.stats.add(classify(reply.text.view()));
  return std::unexpected(error_of_reply(reply.text.view(), connection.pipeline.server()));
}

// AUTH without a user name.
Result<void> send_password(ClientContext& context, Connection& connection, const std::string& password,
                           Deadline deadline) {
  const std::string command = encode_command({"AUTH", password});
  Request request(command, 1, deadline);
  RAGFS_RETURN_IF_ERROR(connection.pipeline.run(request));
  const RespValue& reply = request.replies[0];
  if (!reply.is_error()) return {};
  context.stats.add(classify(reply.text.view()));
  return std::unexpected(error_of_login_reply(reply.text.view(), connection.pipeline.server()));
}

// The first command is sent alone, because a server at its client limit sends one error and closes the connection.
Result<void> log_in(ClientContext& context, Connection& connection, const Credentials& credentials, Deadline deadline) {
  const std::string user = credentials.username.empty() ? "default" : credentials.username;
  const std::string password = credentials.password.value();
  const bool is_anonymous = password.empty() && (credentials.username.empty() || !credentials.may_be_empty);
  const std::string command = is_anonymous ? encode_command({"PING"}) : encode_command({"AUTH", user, password});
  Request request(command, 1, deadline);
  RAGFS_RETURN_IF_ERROR(connection.pipeline.run(request));
  const RespValue& reply = request.replies[0];
  if (!reply.is_error()) return {};
  const ReplyError kind = classify(reply.text.view());
  // Without a password, the PING only tests for login errors. Other errors are left to the commands that follow.
  if (is_anonymous && !is_fatal_login_error(kind)) return {};
  if (is_fatal_login_error(kind) || !credentials.username.empty()) {
    context.stats.add(kind);
    const auto to_error = is_anonymous ? error_of_reply : error_of_login_reply;
    return std::unexpected(to_error(reply.text.view(), connection.pipeline.server()));
  }
  // Servers before 6.0 and some proxies do not accept a user name.
  return send_password(context, connection, password, deadline);
}

// Proxies such as twemproxy close the connection when they receive a command that they do not support.
bool was_closed(const Connection& connection, const Error& error) {
  return error.code == ErrorCode::unavailable && !connection.pipeline.usable();
}

// A protocol error during setup means that the peer is not a Redis server.
std::unexpected<Error> setup_error(const Error& error) {
  if (error.code != ErrorCode::invalid_data) return std::unexpected(error);
  return fail(ErrorCode::unavailable, error.message + " (is a Redis server there?)");
}

Result<std::shared_ptr<Connection>> connect_and_log_in(ClientContext& context, const Endpoint& endpoint,
                                                       const Credentials& credentials, Deadline deadline) {
  auto transport = Transport::connect(endpoint, context.tls, deadline);
  if (!transport) return setup_error(transport.error());
  auto connection = std::make_shared<Connection>(std::move(*transport));
  const Result<void> done = log_in(context, *connection, credentials, deadline);
  if (done) return connection;
  if (!was_closed(*connection, done.error()) || credentials.password.empty() || !credentials.username.empty()) {
    return setup_error(done.error());
  }
  // The peer may not know AUTH with a user name.
  transport = Transport::connect(endpoint, context.tls, deadline);
  if (!transport) return setup_error(transport.error());
  connection = std::make_shared<Connection>(std::move(*transport));
  const std::string password = credentials.password.value();
  const auto accepted = send_password(context, *connection, password, deadline);
  if (!accepted) return setup_error(accepted.error());
  return connection;
}

Result<std::shared_ptr<Connection>> connect_to_database(ClientContext& context, const Endpoint& endpoint,
                                                        Deadline deadline) {
  auto opened = connect_and_log_in(context, endpoint, context.config.credentials, deadline);
  if (!opened || context.config.db == 0) return opened;
  auto done = run_checked(context, **opened, encode_command({"SELECT", std::to_string(context.config.db)}), deadline);
  if (done) return opened;
  done.error().message += " (SELECT failed; behind a proxy, set redis.db to 0 and select the database in the proxy)";
  return setup_error(done.error());
}

Result<void> identify(ClientContext& context, Connection& connection, Deadline deadline) {
  Request request(identity_commands(), kIdentityReplies, deadline);
  RAGFS_RETURN_IF_ERROR(connection.pipeline.run(request));
  connection.identity = parse_identity(request.replies);
  const ServerIdentity& identity = connection.identity;
  // If the identity commands were denied, check that the server accepts commands at all. `internal` stands for an
  // unknown command or an unclassified error reply, and is tolerated.
  if (!identity.known) {
    const auto pong = run_checked(context, connection, encode_command({"PING"}), deadline);
    if (!pong && pong.error().code != ErrorCode::internal) return std::unexpected(pong.error());
  }
  context.stats.record_server_counts(identity.run_id, identity.evicted_keys, identity.expired_keys);
  return {};
}

}  // namespace

Result<std::shared_ptr<Connection>> open_connection(ClientContext& context, const Endpoint& endpoint,
                                                    Deadline deadline) {
  constexpr int kIdentifyAttempts = 2;  // one closed connection can have any cause
  auto opened = connect_to_database(context, endpoint, deadline);
  for (int attempt = 1; opened; ++attempt) {
    const Result<void> identified = identify(context, **opened, deadline);
    if (identified) break;
    if (!was_closed(**opened, identified.error())) return setup_error(identified.error());
    opened = connect_to_database(context, endpoint, deadline);
    if (!opened || attempt < kIdentifyAttempts) continue;
    // The peer closed the connection on every attempt to identify it, so it is taken for a proxy (see was_closed()).
    // Use the new connection without sending the identity commands.
    (*opened)->identity.is_proxy = true;
    break;
  }
  if (!opened) return opened;
  Connection& connection = **opened;
  const int64_t now_ns = Clock::system().monotonic_ns();
  connection.verified_ns.store(now_ns);
  connection.used_ns.store(now_ns);
  return opened;
}

Result<RespValue> query_server(ClientContext& context, const Endpoint& endpoint, const Credentials& credentials,
                               std::string_view command, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const auto opened, connect_and_log_in(context, endpoint, credentials, deadline));
  return run_checked(context, *opened, command, deadline);
}

}  // namespace ragfs::redis

#include "ragfs/clients/redis/connection.h"

#include <fmt/format.h>

#include "ragfs/clients/redis/resp_command.h"
#include "ragfs/clock.h"

namespace ragfs::redis {
namespace {

// Returns true for errors that make the connection useless, whatever form of AUTH is tried next.
bool is_fatal_login_error(ReplyError kind) {
  return kind == ReplyError::no_auth || kind == ReplyError::wrong_pass || kind == ReplyError::max_clients;
}

// The first command is sent alone, because a server at its client limit sends one error and closes the connection.
Result<void> log_in(ClientContext& context, Connection& connection, const Credentials& credentials, Deadline deadline) {
  std::string command;
  if (credentials.password.empty()) {
    append_command(command, {"PING"});
  } else {
    append_command(command,
                   {"AUTH", credentials.username.empty() ? "default" : credentials.username, credentials.password});
  }
  Request request(command, 1, deadline);
  if (auto done = connection.pipeline.run(request); !done) return done;
  const RespValue& reply = request.replies[0];
  if (!reply.is_error()) return {};
  const ReplyError kind = classify(reply.text.view());
  if (credentials.password.empty() && !is_fatal_login_error(kind)) return {};
  if (is_fatal_login_error(kind) || !credentials.username.empty()) {
    context.stats.add(kind);
    return std::unexpected(error_of_reply(reply.text.view(), connection.pipeline.server()));
  }
  // Servers before 6.0 and some proxies do not accept a user name.
  command.clear();
  append_command(command, {"AUTH", credentials.password});
  auto done = run_checked(context, connection, command, 1, deadline);
  if (!done) return std::unexpected(done.error());
  return {};
}

Result<void> identify(Connection& connection, Deadline deadline) {
  Request request(identity_commands(), kIdentityReplies, deadline);
  if (auto done = connection.pipeline.run(request); !done) return done;
  connection.identity = parse_identity(request.replies);
  return {};
}

}  // namespace

Result<std::vector<RespValue>> run_checked(ClientContext& context, Connection& connection, std::string_view commands,
                                           size_t reply_count, Deadline deadline) {
  Request request(commands, reply_count, deadline);
  if (auto done = connection.pipeline.run(request); !done) return std::unexpected(done.error());
  for (const RespValue& reply : request.replies) {
    if (!reply.is_error()) continue;
    context.stats.add(classify(reply.text.view()));
    return std::unexpected(error_of_reply(reply.text.view(), connection.pipeline.server()));
  }
  return std::move(request.replies);
}

namespace {

Result<std::shared_ptr<Connection>> connect_and_log_in(ClientContext& context, const Endpoint& endpoint,
                                                       const ConnectOptions& options, Deadline deadline) {
  auto transport = Transport::connect(endpoint, context.tls, deadline);
  if (!transport) return std::unexpected(transport.error());
  auto connection = std::make_shared<Connection>(std::move(*transport));
  if (auto done = log_in(context, *connection, options.credentials, deadline); !done) {
    return std::unexpected(done.error());
  }
  if (options.db != 0) {
    std::string select;
    append_command(select, {"SELECT", fmt::format("{}", options.db)});
    if (auto done = run_checked(context, *connection, select, 1, deadline); !done) return std::unexpected(done.error());
  }
  if (options.identify) {
    if (auto done = identify(*connection, deadline); !done) return std::unexpected(done.error());
    // If the identity commands were denied, check that the server accepts commands at all.
    if (!connection->identity.known) {
      std::string ping;
      append_command(ping, {"PING"});
      if (auto done = run_checked(context, *connection, ping, 1, deadline);
          !done && done.error().code != ErrorCode::internal) {
        return std::unexpected(done.error());
      }
    }
    const ServerIdentity& identity = connection->identity;
    context.stats.record_server_counts(identity.run_id, identity.evicted_keys, identity.expired_keys);
  }
  const int64_t now_ns = Clock::system().monotonic_ns();
  connection->verified_ns.store(now_ns);
  connection->used_ns.store(now_ns);
  return connection;
}

}  // namespace

Result<std::shared_ptr<Connection>> open_connection(ClientContext& context, const Endpoint& endpoint,
                                                    const ConnectOptions& options, Deadline deadline) {
  auto opened = connect_and_log_in(context, endpoint, options, deadline);
  if (opened || opened.error().code != ErrorCode::invalid_data) return opened;
  // A protocol error during setup means that the peer is not a Redis server.
  return fail(ErrorCode::unavailable, opened.error().message + " (is a Redis server there?)");
}

}  // namespace ragfs::redis

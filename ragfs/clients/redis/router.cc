#include "ragfs/clients/redis/router.h"

#include <fmt/format.h>

#include <charconv>

#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/resp_command.h"

namespace ragfs::redis {
namespace {

// Returns the address of a server that a Sentinel or primary has named. It uses TLS if the configured endpoints do.
Endpoint reported_endpoint(const RedisConfig& config, std::string_view host, std::string_view port) {
  Endpoint out{.host = std::string(host), .tls = config.endpoints.front().tls};
  std::from_chars(port.data(), port.data() + port.size(), out.port);
  return out;
}

std::string primary_name(const RedisConfig& config) {
  return config.mode == Mode::sentinel ? "primary " + config.master_name : config.endpoints.front().text();
}

// Returns the value of `name` in a Sentinel reply that alternates names and values.
std::string_view sentinel_field(const RespValue& fields, std::string_view name) {
  for (size_t i = 0; i + 1 < fields.items.size(); i += 2) {
    if (fields.items[i].text.view() == name) return fields.items[i + 1].text.view();
  }
  return {};
}

}  // namespace

SingleRouter::SingleRouter(ClientContext& context)
    : context_(context),
      primary_(std::make_shared<NodePool>(context, primary_name(context.config), ServerRole::primary,
                                          [this](Deadline deadline) { return locate_primary(deadline); })),
      replica_(context.config.read_from_replica
                   ? std::make_shared<NodePool>(context, "replica of " + primary_name(context.config),
                                                ServerRole::replica,
                                                [this](Deadline deadline) { return locate_replicas(deadline); })
                   : nullptr) {}

Result<std::shared_ptr<NodePool>> SingleRouter::owner(uint16_t, Deadline) { return primary_; }

Result<std::shared_ptr<NodePool>> SingleRouter::redirected(NodePool& from, const Redirect&, bool) {
  return fail(ErrorCode::unavailable,
              fmt::format("redis {} is a node of a cluster: set redis.mode to cluster", from.name()));
}

void SingleRouter::suspect_topology_change(NodePool& pool) {
  // The pool's next request locates the server again. In Sentinel mode, this finds the new primary.
  pool.drop_connections("the server is no longer a primary");
}

Result<std::vector<std::shared_ptr<NodePool>>> SingleRouter::primaries(Deadline) {
  return std::vector<std::shared_ptr<NodePool>>{primary_};
}

void SingleRouter::close() {
  if (replica_ != nullptr) replica_->close();
  primary_->close();
}

Result<RespValue> SingleRouter::query_sentinels(std::string_view command, Deadline deadline) {
  const RedisConfig& config = context_.config;
  Error last_error{ErrorCode::unavailable, "no Sentinel is configured"};
  for (size_t i = 0; i < config.endpoints.size(); ++i) {
    // Split the remaining time, and keep one share for the connection to the server itself.
    const auto parts = static_cast<int64_t>(config.endpoints.size() - i + 1);
    const Deadline share = Deadline::in_ns(deadline.remaining_ns() / parts);
    auto reply = query_server(context_, config.endpoints[i], config.sentinel_credentials, command, share);
    if (reply && reply->is_array()) {
      context_.stats.add(Event::topology_refreshes);
      return reply;
    }
    last_error = reply ? Error{ErrorCode::unavailable, fmt::format("Sentinel {} does not know redis.master_name \"{}\"",
                                                                   config.endpoints[i].text(), config.master_name)}
                       : reply.error();
  }
  context_.stats.add(Event::topology_failures);
  return std::unexpected(std::move(last_error));
}

Result<std::vector<Endpoint>> SingleRouter::locate_primary(Deadline deadline) {
  const RedisConfig& config = context_.config;
  if (config.mode == Mode::standalone) return config.endpoints;
  RAGFS_ASSIGN_OR_RETURN(
      auto reply,
      query_sentinels(encode_command({"SENTINEL", "GET-MASTER-ADDR-BY-NAME", config.master_name}), deadline));
  if (reply.items.size() < 2) return fail(ErrorCode::unavailable, "the Sentinel reply contains no address");
  return std::vector<Endpoint>{reported_endpoint(config, reply.items[0].text.view(), reply.items[1].text.view())};
}

Result<std::vector<Endpoint>> SingleRouter::locate_replicas(Deadline deadline) {
  const RedisConfig& config = context_.config;
  std::vector<Endpoint> out;
  if (config.mode == Mode::sentinel) {
    RAGFS_ASSIGN_OR_RETURN(auto reply,
                           query_sentinels(encode_command({"SENTINEL", "REPLICAS", config.master_name}), deadline));
    for (const RespValue& fields : reply.items) {
      const std::string_view flags = sentinel_field(fields, "flags");
      if (flags.contains("down") || flags.contains("disconnected")) continue;
      out.push_back(reported_endpoint(config, sentinel_field(fields, "ip"), sentinel_field(fields, "port")));
    }
  } else {
    RAGFS_ASSIGN_OR_RETURN(auto replies,
                           primary_->run(encode_command({"INFO", "replication"}), 1, deadline, /*repeatable=*/true));
    // INFO lists the replicas as slave0, slave1 and so on. Only the first 16 are considered.
    for (int i = 0; i < 16; ++i) {
      // A replica's line looks like "ip=127.0.0.1,port=6380,state=online".
      const std::string_view line = info_field(replies.front().text.view(), fmt::format("slave{}", i));
      const auto field = [&](std::string_view name) { return info_field(line, name, ',', '='); };
      if (field("state") == "online") out.push_back(reported_endpoint(config, field("ip"), field("port")));
    }
  }
  if (out.empty()) return fail(ErrorCode::unavailable, "redis has no online replica");
  return out;
}

}  // namespace ragfs::redis

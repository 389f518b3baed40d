#include "ragfs/clients/redis/router.h"

#include <fmt/format.h>

#include <charconv>

#include "ragfs/clients/redis/resp_command.h"

namespace ragfs::redis {
namespace {

uint16_t parse_port(std::string_view text) {
  uint16_t port = 0;
  std::from_chars(text.data(), text.data() + text.size(), port);
  return port;
}

std::string primary_name(const RedisConfig& config) {
  return config.mode == Mode::sentinel ? "primary " + config.master_name : config.endpoints.front().text();
}

// Returns a field of a replica line in INFO, such as "ip=127.0.0.1,port=6380,state=online".
std::string_view replica_info_field(std::string_view line, std::string_view name) {
  while (!line.empty()) {
    const size_t comma = std::min(line.find(','), line.size());
    const std::string_view part = line.substr(0, comma);
    if (part.starts_with(name) && part.size() > name.size() && part[name.size()] == '=') {
      return part.substr(name.size() + 1);
    }
    line.remove_prefix(std::min(comma + 1, line.size()));
  }
  return {};
}

// Returns the value of `name` in a Sentinel reply that alternates names and values.
std::string_view sentinel_field(const RespValue& fields, std::string_view name) {
  for (size_t i = 0; i + 1 < fields.items.size(); i += 2) {
    if (fields.items[i].text.view() == name) return fields.items[i + 1].text.view();
  }
  return {};
}

}  // namespace

SingleRouter::SingleRouter(ClientContext& context, Incarnation& incarnation)
    : context_(context),
      primary_(std::make_shared<NodePool>(context, incarnation, primary_name(context.config), ServerRole::primary,
                                          [this](Deadline deadline) { return locate_primary(deadline); })),
      replica_(context.config.read_from_replica
                   ? std::make_shared<NodePool>(context, incarnation, "replica of " + primary_name(context.config),
                                                ServerRole::replica,
                                                [this](Deadline deadline) { return locate_replicas(deadline); })
                   : nullptr) {}

Result<std::shared_ptr<NodePool>> SingleRouter::owner(uint16_t, Deadline) { return primary_; }

Result<std::shared_ptr<NodePool>> SingleRouter::redirected(NodePool& from, const Redirect&, bool, Deadline) {
  return fail(ErrorCode::unavailable,
              fmt::format("redis {} is a node of a cluster: set redis.mode to cluster", from.name()));
}

void SingleRouter::suspect_topology_change(NodePool& pool) {
  pool.drop_connections("the server is no longer a primary");
}

Result<std::vector<std::shared_ptr<NodePool>>> SingleRouter::primaries(Deadline) {
  return std::vector<std::shared_ptr<NodePool>>{primary_};
}

void SingleRouter::close() {
  if (replica_ != nullptr) replica_->close();
  primary_->close();
}

Result<RespValue> SingleRouter::query_sentinels(std::string_view commands, Deadline deadline) {
  const RedisConfig& config = context_.config;
  Error last_error{ErrorCode::unavailable, "no Sentinel is configured"};
  for (size_t i = 0; i < config.endpoints.size(); ++i) {
    // Split the remaining time, and keep one share for the connection to the server itself.
    const auto parts = static_cast<int64_t>(config.endpoints.size() - i + 1);
    const Deadline share = Deadline::in_ns(deadline.remaining_ns() / parts);
    auto sentinel = open_connection(context_, config.endpoints[i], {config.sentinel_credentials, 0, false}, share);
    if (!sentinel) {
      last_error = sentinel.error();
      continue;
    }
    auto replies = run_checked(context_, **sentinel, commands, 1, share);
    if (replies && replies->front().is_array()) {
      context_.stats.add(Event::topology_refreshes);
      return std::move(replies->front());
    }
    last_error = replies
                     ? Error{ErrorCode::unavailable, fmt::format("Sentinel {} does not know redis.master_name \"{}\"",
                                                                 config.endpoints[i].text(), config.master_name)}
                     : replies.error();
  }
  context_.stats.add(Event::topology_failures);
  return std::unexpected(std::move(last_error));
}

Result<std::vector<Endpoint>> SingleRouter::locate_primary(Deadline deadline) {
  const RedisConfig& config = context_.config;
  if (config.mode == Mode::standalone) return config.endpoints;
  std::string commands;
  append_command(commands, {"SENTINEL", "GET-MASTER-ADDR-BY-NAME", config.master_name});
  auto reply = query_sentinels(commands, deadline);
  if (!reply) return std::unexpected(reply.error());
  if (reply->items.size() < 2) return fail(ErrorCode::unavailable, "the Sentinel reply contains no address");
  return std::vector<Endpoint>{Endpoint{.host = reply->items[0].text.str(),
                                        .port = parse_port(reply->items[1].text.view()),
                                        .tls = config.endpoints.front().tls}};
}

Result<std::vector<Endpoint>> SingleRouter::locate_replicas(Deadline deadline) {
  const RedisConfig& config = context_.config;
  const bool tls = config.endpoints.front().tls;
  std::vector<Endpoint> out;
  std::string commands;
  if (config.mode == Mode::sentinel) {
    append_command(commands, {"SENTINEL", "REPLICAS", config.master_name});
    auto reply = query_sentinels(commands, deadline);
    if (!reply) return std::unexpected(reply.error());
    for (const RespValue& fields : reply->items) {
      const std::string_view flags = sentinel_field(fields, "flags");
      if (flags.find("down") != std::string_view::npos || flags.find("disconnected") != std::string_view::npos) {
        continue;
      }
      out.push_back({.host = std::string(sentinel_field(fields, "ip")),
                     .port = parse_port(sentinel_field(fields, "port")),
                     .tls = tls});
    }
  } else {
    append_command(commands, {"INFO", "replication"});
    auto replies = primary_->run(commands, 1, deadline, /*repeatable=*/true);
    if (!replies) return std::unexpected(replies.error());
    for (int i = 0; i < 16; ++i) {
      const std::string_view line = info_field(replies->front().text.view(), fmt::format("slave{}", i));
      if (replica_info_field(line, "state") != "online") continue;
      out.push_back({.host = std::string(replica_info_field(line, "ip")),
                     .port = parse_port(replica_info_field(line, "port")),
                     .tls = tls});
    }
  }
  if (out.empty()) return fail(ErrorCode::unavailable, "redis has no online replica");
  return out;
}

}  // namespace ragfs::redis

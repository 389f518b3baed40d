#include "tests/redis/redis_groups.h"

#include <fmt/format.h>

#include <filesystem>
#include <fstream>
#include <sstream>
#include <stdexcept>

#include "tests/redis/redis_fixture.h"

namespace ragfs::redis_test {
namespace {

void require(bool condition, const std::string& message) {
  if (!condition) throw std::runtime_error("redis test group: " + message);
}

}  // namespace

SentinelGroup::SentinelGroup(bool tls) {
  RedisServer::Options options;
  options.tls = tls;
  options.arguments = {"--repl-diskless-sync-delay", "0"};
  primary_ = std::make_unique<RedisServer>(options);
  options.arguments.insert(options.arguments.end(), {"--replicaof", "127.0.0.1 " + std::to_string(primary_->port())});
  options.certificates_of = primary_->dir().path();
  replica_ = std::make_unique<RedisServer>(options);
  require(replica_->wait_for({"INFO", "replication"}, "master_link_status:up"), "the replica did not synchronize");
  // The configuration lists all members, because discovery takes two seconds.
  const std::vector<uint16_t> ports = {free_port(), free_port(), free_port()};
  const auto id_of = [](uint16_t port) { return fmt::format("{:040}", port); };
  for (const uint16_t port : ports) {
    RedisServer::Options sentinel;
    sentinel.port = port;
    sentinel.sentinel = true;
    sentinel.tls = tls;
    sentinel.certificates_of = primary_->dir().path();
    std::ostringstream lines;
    lines << "sentinel monitor " << kName << " 127.0.0.1 " << primary_->port() << " 2\n"
          << "sentinel down-after-milliseconds " << kName << " 60000\n"
          << "sentinel failover-timeout " << kName << " 60000\n"
          << "sentinel myid " << id_of(port) << "\n"
          << "sentinel known-replica " << kName << " 127.0.0.1 " << replica_->port() << "\n";
    for (const uint16_t peer : ports) {
      if (peer != port) lines << fmt::format("sentinel known-sentinel {} 127.0.0.1 {} {}\n", kName, peer, id_of(peer));
    }
    sentinel.sentinel_lines = lines.str();
    sentinels_.push_back(std::make_unique<RedisServer>(sentinel));
  }
  for (const auto& server : sentinels_) {
    require(server->wait_for({"SENTINEL", "REPLICAS", kName}, "master-link-status\nok"), "no replica can be promoted");
    require(server->wait_for({"SENTINEL", "REPLICAS", kName}, "flags\nslave\n"), "the replica is disconnected");
  }
}

void SentinelGroup::enable_failover() const {
  for (const auto& server : sentinels_) {
    require(eventually([&] { return !server->cli({"SENTINEL", "SENTINELS", kName}).contains("disconnected"); }),
            "the Sentinels are not connected to each other");
  }
  for (const auto& server : sentinels_) {
    const std::string reply =
        server->cli({"SENTINEL", "SET", kName, "down-after-milliseconds", "1000", "failover-timeout", "3000"});
    require(reply == "OK", reply);
  }
}

std::vector<std::string> SentinelGroup::endpoints() const {
  std::vector<std::string> out;
  for (const auto& server : sentinels_) out.push_back(server->endpoint());
  return out;
}

std::string SentinelGroup::primary_port() const {
  const std::string reply = sentinels_[0]->cli({"SENTINEL", "GET-MASTER-ADDR-BY-NAME", kName});
  return reply.substr(reply.find('\n') + 1);
}

bool SentinelGroup::has_one_primary() const {
  const auto is = [](const RedisServer& server, std::string_view role) {
    return server.cli({"ROLE"}).starts_with(role);
  };
  return eventually([&] {
    return (is(*primary_, "slave") && is(*replica_, "master")) || (is(*primary_, "master") && is(*replica_, "slave"));
  });
}

std::string SentinelGroup::describe_state() const {
  std::string out = "first: " + primary_->cli({"ROLE"}) + "\nsecond: " + replica_->cli({"ROLE"});
  for (const auto& server : sentinels_) {
    out += "\nSentinel: " + server->cli({"SENTINEL", "MASTER", kName}) + server->cli({"SENTINEL", "REPLICAS", kName});
  }
  return out;
}

ClusterGroup::ClusterGroup(bool tls, size_t nodes) : tls_(tls) {
  for (size_t i = 0; i < nodes; ++i) {
    RedisServer::Options options;
    options.tls = tls;
    if (!nodes_.empty()) options.certificates_of = nodes_[0]->dir().path();
    options.arguments = {"--cluster-enabled",      "yes",  "--cluster-config-file",      "nodes.conf",
                         "--cluster-node-timeout", "2000", "--repl-diskless-sync-delay", "0"};
    nodes_.push_back(std::make_unique<RedisServer>(options));
  }
  std::vector<std::string> create = cli_arguments();
  create.insert(create.end(), {"--cluster", "create"});
  for (const auto& server : nodes_) create.push_back("127.0.0.1:" + std::to_string(server->port()));
  create.insert(create.end(), {"--cluster-replicas", nodes >= 2 * kPrimaries ? "1" : "0", "--cluster-yes"});
  std::string out;
  require(run_program(create, &out) == 0, out);
  for (const auto& server : nodes_) {
    require(server->wait_for({"CLUSTER", "INFO"}, "cluster_state:ok"), "the cluster did not start");
    // Without replicas no test needs failure detection, and a slow node must not take the cluster down.
    if (nodes == kPrimaries) server->cli({"CONFIG", "SET", "cluster-node-timeout", "60000"});
    if (server->cli({"ROLE"}).starts_with("slave")) {
      require(server->wait_for({"INFO", "replication"}, "master_link_status:up"), "a replica did not synchronize");
    }
  }
}

std::vector<std::string> ClusterGroup::cli_arguments() const {
  if (!tls_) return {"redis-cli"};
  return {"redis-cli", "--tls", "--cacert", ca_file()};
}

std::vector<std::string> ClusterGroup::endpoints() const {
  std::vector<std::string> out;
  for (const auto& server : nodes_) out.push_back(server->endpoint());
  return out;
}

std::string ClusterGroup::id_of(size_t i) const { return nodes_[i]->cli({"CLUSTER", "MYID"}); }

size_t ClusterGroup::owner(int slot, size_t observer) {
  std::istringstream lines(nodes_[observer]->cli({"CLUSTER", "SLOTS"}));
  // Each range lists its first and last slot, then the host, port, ID and metadata of each node, starting with the
  // primary.
  std::vector<std::string> all;
  for (std::string line; std::getline(lines, line);) all.push_back(line);
  for (size_t i = 0; i + 3 < all.size(); ++i) {
    if (all[i + 2] != "127.0.0.1") continue;
    if (all[i].find_first_not_of("0123456789") != std::string::npos || all[i].empty()) continue;
    if (all[i + 1].find_first_not_of("0123456789") != std::string::npos || all[i + 1].empty()) continue;
    if (std::stoi(all[i]) > slot || std::stoi(all[i + 1]) < slot) continue;
    for (size_t node = 0; node < nodes_.size(); ++node) {
      if (std::to_string(nodes_[node]->port()) == all[i + 3]) return node;
    }
  }
  return nodes_.size();
}

void ClusterGroup::begin_migration(int slot, size_t from, size_t to) {
  const std::string number = std::to_string(slot);
  nodes_[to]->cli({"CLUSTER", "SETSLOT", number, "IMPORTING", id_of(from)});
  nodes_[from]->cli({"CLUSTER", "SETSLOT", number, "MIGRATING", id_of(to)});
}

void ClusterGroup::migrate(int slot, size_t from, size_t to) {
  begin_migration(slot, from, to);
  const std::string number = std::to_string(slot);
  const std::string target = id_of(to);
  for (;;) {
    std::istringstream keys(nodes_[from]->cli({"CLUSTER", "GETKEYSINSLOT", number, "100"}));
    std::vector<std::string> move = {"MIGRATE", "127.0.0.1", std::to_string(nodes_[to]->port()), "", "0",
                                     "5000",    "KEYS"};
    const size_t fixed = move.size();
    for (std::string key; std::getline(keys, key);) {
      if (!key.empty()) move.push_back(key);
    }
    if (move.size() == fixed) break;
    nodes_[from]->cli(move);
  }
  nodes_[to]->cli({"CLUSTER", "SETSLOT", number, "NODE", target});
  nodes_[from]->cli({"CLUSTER", "SETSLOT", number, "NODE", target});
  require(eventually([&] { return owner(slot) == to; }), "the new slot owner did not propagate");
}

}  // namespace ragfs::redis_test
